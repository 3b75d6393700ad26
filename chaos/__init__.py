"""Break a server on purpose, under load, and judge what its clients saw.

```
scenario          what a scenario is made of: values
scenarios         the scenarios
faults            what can be done to a stage, and undone
stage             a server behind a proxy, with a disk or a clock of its own where one is needed
group             nodes of a cluster, or regions, each a stage; and the links between them
cluster_stage     starts the nodes of a cluster
group_faults      what can be done to members and links, and undone
changing_cluster  a cluster whose nodes are reconfigured or added while it runs
cluster_changes   the placement change and the growth, scheduled like faults
watched_objects   objects that are written before such a change, and sampled during it
redundancy        counts the distinct fragments and the replicas of an object
drawn_faults      faults whose members are found when they begin
random_plan       draws them from a seed
overlapping       carries them out, several at a time
deployment_stage  starts several regions that hold the same, and one endpoint before them
copies            whether any two members may be lost in the end
replicas          whether all regions have the same in the end, and what a lost one had alone
workload          clients that write, read, delete and list, and note what they did and saw
verdicts          what the notes prove
redundancy_verdicts  what the samples prove
execution         one scenario, from a fresh server to a verdict
presentation      scenarios as a report
```

Black-box: nothing here knows how the server works, but for the roles of Rucket's processes.
"""
