"""The workload `guarantees` checks the regions from the requests and responses of clients.

A seed runs three *stories* concurrently, on two or three regions that are 100 ms apart. Each story
has its own buckets and identities. Its client switches regions between dependent requests, repeats
earlier values and deletes what is absent.

- `objects`, `versioned`, `locked`: Writes, deletions, copies, multipart uploads and copies, tags,
  ACLs and locks, with and without version IDs
- `late-versioning`, `suspension`, `late-lock`: The same requests, while the story enables or
  suspends versioning, or enables Object Lock
- `renames`: Large objects are copied and then deleted, while another region watches both names.
- `conditions`, `global`: Races of conditional writes, and deletions that release such locks. The
  `Global` bucket also changes its home region.
- `settings`: A bucket's policy, ACL, public access block, lifecycle rules, tags and versioning. An
  anonymous client tries each permission.
- `identities`: Keys, inline and managed policies, memberships, tags and statuses, through the IAM
  and MinIO APIs. The user tries each permission.
- `users`: Users of one name are created, granted access and deleted.
- `roles`: Sessions are started and revoked, and their roles are changed and deleted.
- `newcomers`: New buckets, users and keys are set up, and unchanged settings are stored again.
- `namesakes`, `two-owners`: Buckets of one name are created, filled, published and deleted, by one
  account or by two.

A run has one or two rounds, each with at most one fault:

- `isolation`, `one-link`, `one-way`: A region is cut off, one link is cut, or one direction is cut.
- `slow-link`: The messages from and to a region take two or five seconds longer.
- `wrong-secret`: One node has another `geo.secret`.
- `wrong-clock`: A region's clock is 30 seconds ahead or behind.
- `restart`, `crash`: A region loses power, for a few seconds or for the whole round.
- `away`: A region loses power and is declared away. The stories continue while it returns, and read
  their state there as soon as it serves.
- `split`: Both sides of a partition declare each other away and keep their clients. This fault
  exercises the rules for conflicts.

Large objects cause backlogs, and clocks differ by up to 300 ms. After each round, the regions catch
up and the stories read their state in every region. The stories then restore a conflict, store
conflicting settings again, and run the lifecycle rules. Every tenth seed has a cluster, and half of
those clusters have a database. A seed takes about two CPU seconds on average, measured on a busy
machine with two cores.

Reading a breach
----------------

A breach names its guarantee, and lists the requests that show it with their times in seconds:

    guarantee 2: a key shows a change that an acknowledged change followed
      16.446..16.485 eu: PutObject s-objects1/e = w24 tags=red acl=public -> 200
      16.490..16.548 us: DeleteObject s-objects1/e -> 204
      20.221..20.221 eu: GetObject s-objects1/e -> 200 w24

Filter the replay for the bucket's name to see the whole story. Any code change alters what a seed
does, so use the same commit.

A rule demands only what is certain, and accepts whatever is possible. `order.py` and `schedule.py`
draw that line:

- A peer is certainly reachable if its link has worked for 20 seconds, or if all regions have caught
  up since the link healed.
- A region cannot have seen a change if no route was open for long enough, even through a third
  region.
- A successful change to a bucket or an identity is in force in every region. The exceptions are an
  item that was created during the outage, and a region that keeps its clients while it is away.
- A withdrawal that got 503 is in force in its own region. Any other change that got 503 has had no
  effect if the link had been cut for ten seconds. Otherwise, a request that got 503 or no response
  may or may not have taken effect.
- A restart of up to seven seconds is no reason for a 503 in another region. The exception is a
  request that the home region was deciding when it crashed.
- A grant may be held until the regions have caught up. After that, only a listed conflict excuses a
  denial.

If a rule contradicts the guarantees, correct the rule and add the history to
`tests/unit/platform/histories/regions`. Do not add an exemption for something that the server does,
because that changes the guarantee.

Limits of the guarantee checker
-------------------------------

- A crash stops all nodes of a region. No disk is lost, and all regions run the same release. The
  workload `features` covers single nodes and lost disks.
- The stories use no moves, share links or identity providers. They delete no group or managed
  policy, and bypass no retention. A multipart upload has one part, and stays in one region.
- Each permission has one grant, so the stories do not move a permission from one policy to another.
- The checker does not require a listed conflict when two regions create users with one name.
- The checker matches a listed conflict by the name of its bucket or identity, and does not run the
  command that resolves it.
- The simulator polls the logs less often than a real server, and does not use the real HTTP client
  or its timeouts. It imitates the TLS failure that a wrong secret causes.
"""
