// Calls MinIO's JavaScript SDK and prints the result of each step, for tests/minio/differential.
import { text } from "node:stream/consumers";
import * as Minio from "minio";
import { AssumeRoleProvider } from "minio/dist/esm/AssumeRoleProvider.mjs";

const { ENDPOINT: endpoint, ACCESS_KEY: accessKey, SECRET_KEY: secretKey } = process.env;
const url = new URL(endpoint);
const address = { endPoint: url.hostname, port: Number(url.port), useSSL: false };
const client = new Minio.Client({ ...address, accessKey, secretKey, partSize: 5 << 20 });
const [bucket, vault] = ["js-files", "js-vault"];

const keys = async (stream) => (await stream.toArray()).map((each) => each.name ?? each.prefix);
const read = async (key, options) => text(await client.getObject(bucket, key, options));
const copySource = (key) => new Minio.CopySourceOptions({ Bucket: bucket, Object: key });
const copyTarget = (key) => new Minio.CopyDestinationOptions({ Bucket: bucket, Object: key });

const steps = {
  "create buckets": async () => {
    await client.makeBucket(bucket, "eu-west-1");
    await client.makeBucket(vault, "us-east-1", { ObjectLocking: true });
    return [await client.bucketExists(bucket), await client.bucketExists("js-missing")];
  },
  "list buckets": async () =>
    (await client.listBuckets()).map((each) => each.name).filter((name) => name.startsWith("js-")),
  "bucket tags": async () => {
    await client.setBucketTagging(bucket, { team: "web" });
    return [await client.getBucketTagging(bucket), await client.removeBucketTagging(bucket)];
  },
  upload: () => client.putObject(bucket, "a/ü +.txt", "text", 4, { "Content-Type": "text/plain", owner: "ada" }),
  stat: async () => ({ ...(await client.statObject(bucket, "a/ü +.txt")), lastModified: null }),
  "stat a missing object": () => client.statObject(bucket, "missing"),
  range: async () => text(await client.getPartialObject(bucket, "a/ü +.txt", 1, 2)),
  "leading slash": () => read("/a/ü +.txt"),
  "object tags": async () => {
    await client.setObjectTagging(bucket, "a/ü +.txt", { kind: "note" });
    return [await client.getObjectTagging(bucket, "a/ü +.txt"), await client.removeObjectTagging(bucket, "a/ü +.txt")];
  },
  "listed metadata": async () =>
    (await client.extensions.listObjectsV2WithMetadata(bucket, "", true).toArray()).map((each) => each.metadata),
  "multipart upload": () => client.putObject(bucket, "large", Buffer.alloc(6 << 20)),
  copy: async () => {
    await client.putObject(bucket, "small", "small");
    await client.copyObject(copySource("small"), copyTarget("copy"));
    return read("copy");
  },
  compose: async () => (await client.composeObject(copyTarget("joined"), ["large", "small"].map(copySource))).etag,
  listings: async () => [await keys(client.listObjects(bucket)), await keys(client.listObjectsV2(bucket, "a/", true))],
  "incomplete uploads": async () => {
    await client.initiateNewMultipartUpload(bucket, "unfinished", {});
    const count = async () => (await client.listIncompleteUploads(bucket, "unfinished", true).toArray()).length;
    return [await count(), await client.removeIncompleteUpload(bucket, "unfinished"), await count()];
  },
  "presigned URLs": async () => {
    await fetch(await client.presignedPutObject(bucket, "/signed"), { method: "PUT", body: "signed" });
    return (await fetch(await client.presignedGetObject(bucket, "signed"))).text();
  },
  "form upload": async () => {
    const policy = client.newPostPolicy();
    policy.setBucket(bucket);
    policy.setKey("/form");
    const { postURL, formData } = await client.presignedPostPolicy(policy);
    const body = new FormData();
    Object.entries({ ...formData, file: new Blob(["form"]) }).forEach((field) => body.append(...field));
    return [(await fetch(postURL, { method: "POST", body })).status, await read("form")];
  },
  policy: async () => {
    const statement = { Effect: "Allow", Principal: "*", Action: "s3:GetObject", Resource: `arn:aws:s3:::${bucket}/*` };
    const status = async () => (await fetch(`${endpoint}/${bucket}/small`)).status;
    await client.setBucketPolicy(bucket, JSON.stringify({ Version: "2012-10-17", Statement: [statement] }));
    return [await status(), await client.setBucketPolicy(bucket, ""), await status()];
  },
  lifecycle: async () => {
    const rule = { ID: "old", Status: "Enabled", Filter: { Prefix: "tmp/" }, Expiration: { Days: 3 } };
    await client.setBucketLifecycle(bucket, { Rule: [rule] });
    return [await client.getBucketLifecycle(bucket), await client.removeBucketLifecycle(bucket)];
  },
  "lifecycle without a filter": async () => {
    await client.setBucketLifecycle(bucket, { Rule: [{ ID: "all", Status: "Enabled", Expiration: { Days: 3 } }] });
    return [(await client.getBucketLifecycle(bucket)).Rule.Expiration, await client.removeBucketLifecycle(bucket)];
  },
  "notification rule": async () => {
    const [rules, rule] = [new Minio.NotificationConfig(), new Minio.QueueConfig("arn:minio:sqs::hook:webhook")];
    rule.setId("removals");
    rule.addFilterSuffix(".jpg");
    rule.addEvent(Minio.ObjectRemovedAll);
    rules.add(rule);
    await client.setBucketNotification(bucket, rules);
    return client.getBucketNotification(bucket);
  },
  encryption: async () => {
    await client.setBucketEncryption(bucket);
    const { Rule } = (await client.getBucketEncryption(bucket)).ServerSideEncryptionConfiguration;
    return [Rule.ApplyServerSideEncryptionByDefault, await client.removeBucketEncryption(bucket)];
  },
  "empty lock configuration": () => client.setObjectLockConfig(vault, {}),
  notifications: async () => [await client.removeAllBucketNotification(bucket), await client.getBucketNotification(bucket)],
  "lock configuration": async () => {
    await client.setObjectLockConfig(vault, { mode: "GOVERNANCE", unit: "Days", validity: 1 });
    return client.getObjectLockConfig(vault);
  },
  retention: async () => {
    const { versionId } = await client.putObject(vault, "kept", "kept");
    await client.putObjectRetention(vault, "kept", { mode: "GOVERNANCE", retainUntilDate: "2099-01-01T00:00:00.000Z", versionId });
    await client.setObjectLegalHold(vault, "kept", { status: "ON" });
    return [await client.getObjectRetention(vault, "kept"), await client.getObjectLegalHold(vault, "kept")];
  },
  "multipart upload with retention": async () => (await client.putObject(vault, "large", Buffer.alloc(6 << 20))).etag,
  session: async () => {
    const credentialsProvider = new AssumeRoleProvider({ stsEndpoint: endpoint, accessKey, secretKey, durationSeconds: 86400 });
    return new Minio.Client({ ...address, credentialsProvider }).bucketExists(bucket);
  },
  "forced deletion": () => client.removeObject(bucket, "copy", { forceDelete: true }),
  "delete objects": async () => {
    await client.removeObjects(bucket, await keys(client.listObjectsV2(bucket, "", true)));
    return keys(client.listObjectsV2(bucket));
  },
  versions: async () => {
    await client.setBucketVersioning(bucket, { Status: "Enabled" });
    const { versionId } = await client.putObject(bucket, "note", "first");
    await client.removeObject(bucket, "note");
    const listed = await client.listObjects(bucket, "", true, { IncludeVersion: true }).toArray();
    return [await read("note", { versionId }), listed.map((each) => [each.isLatest, each.isDeleteMarker])];
  },
};

const results = {};
for (const [name, step] of Object.entries(steps)) {
  try {
    results[name] = (await step()) ?? null;
  } catch (error) {
    results[name] = `error: ${error.code ?? error.message}`;
  }
}
// The SDK leaves some responses unread, so Node.js would wait until the server closes their connections.
process.stdout.write(JSON.stringify(results), () => process.exit(0));
