// Stores bucket documents with MinIO's Go SDK and prints the result of each step, for tests/minio/differential.
package main

import (
	"context"
	"encoding/json"
	"log"
	"net/http"
	"os"
	"strings"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/lifecycle"
	"github.com/minio/minio-go/v7/pkg/notification"
	"github.com/minio/minio-go/v7/pkg/policy"
	"github.com/minio/minio-go/v7/pkg/sse"
	"github.com/minio/minio-go/v7/pkg/tags"
)

const bucket, vault = "go-files", "go-vault"

func main() {
	endpoint, ctx := os.Getenv("ENDPOINT"), context.Background()
	client, err := minio.New(strings.TrimPrefix(endpoint, "http://"), &minio.Options{
		Creds: credentials.NewStaticV4(os.Getenv("ACCESS_KEY"), os.Getenv("SECRET_KEY"), ""),
	})
	must(err)
	must(client.MakeBucket(ctx, bucket, minio.MakeBucketOptions{}))
	must(client.MakeBucket(ctx, vault, minio.MakeBucketOptions{ObjectLocking: true}))
	_, err = client.PutObject(ctx, bucket, "public/a", strings.NewReader("a"), 1, minio.PutObjectOptions{})
	must(err)

	results := map[string]any{}
	step := func(name string, stored error, read func() (any, error)) {
		value, err := read()
		if stored != nil {
			err = stored
		}
		if err != nil {
			value = "error: " + minio.ToErrorResponse(err).Code
		}
		results[name] = value
	}

	week, tag := lifecycle.Expiration{Days: 7}, lifecycle.Tag{Key: "kind", Value: "log"}
	for name, rule := range map[string]lifecycle.Rule{
		"without a filter": {Expiration: week},
		"older prefix":     {Expiration: week, Prefix: "tmp/"},
		"prefix":           {Expiration: week, RuleFilter: lifecycle.Filter{Prefix: "tmp/"}},
		"tag":              {Expiration: week, RuleFilter: lifecycle.Filter{Tag: tag}},
		"size":             {Expiration: week, RuleFilter: lifecycle.Filter{ObjectSizeGreaterThan: 9}},
		"prefix and tag":   {Expiration: week, RuleFilter: lifecycle.Filter{And: lifecycle.And{Prefix: "tmp/", Tags: []lifecycle.Tag{tag}}}},
		"delete markers":   {Expiration: lifecycle.Expiration{DeleteMarker: true}},
		"newest versions":  {NoncurrentVersionExpiration: lifecycle.NoncurrentVersionExpiration{NewerNoncurrentVersions: 2}},
	} {
		rule.ID, rule.Status = "rule", "Enabled"
		stored := client.SetBucketLifecycle(ctx, bucket, &lifecycle.Configuration{Rules: []lifecycle.Rule{rule}})
		step("lifecycle: "+name, stored, func() (any, error) { return client.GetBucketLifecycle(ctx, bucket) })
	}

	for _, level := range []policy.BucketPolicy{policy.BucketPolicyReadOnly, policy.BucketPolicyWriteOnly, policy.BucketPolicyReadWrite} {
		statements := policy.SetPolicy(nil, level, bucket, "public/")
		text, err := json.Marshal(policy.BucketAccessPolicy{Version: "2012-10-17", Statements: statements})
		must(err)
		step("policy: "+string(level), client.SetBucketPolicy(ctx, bucket, string(text)), func() (any, error) {
			response, err := http.Get(endpoint + "/" + bucket + "/public/a")
			must(err)
			defer response.Body.Close()
			shown, err := client.GetBucketPolicy(ctx, bucket)
			if err != nil {
				return nil, err
			}
			var parsed policy.BucketAccessPolicy
			err = json.Unmarshal([]byte(shown), &parsed)
			return []any{response.StatusCode, policy.GetPolicy(parsed.Statements, bucket, "public/")}, err
		})
	}

	var rules notification.Configuration
	for _, suffix := range []string{"", "*.jpg"} {
		rule := notification.NewConfig(notification.NewArn("minio", "sqs", "", "hook", "webhook"))
		rule.ID = "rule" + suffix
		rule.AddEvents(notification.ObjectRemovedAll)
		rule.AddFilterSuffix(suffix)
		rules.QueueConfigs = append(rules.QueueConfigs, notification.QueueConfig{Config: rule, Queue: rule.Arn.String()})
	}
	step("notifications", client.SetBucketNotification(ctx, bucket, rules), func() (any, error) {
		found, err := client.GetBucketNotification(ctx, bucket)
		return found.QueueConfigs, err
	})

	for name, method := range map[string]*sse.Configuration{
		"SSE-S3":      sse.NewConfigurationSSES3(),
		"key name":    sse.NewConfigurationSSEKMS("test-key"),
		"MinIO's ARN": sse.NewConfigurationSSEKMS("arn:aws:kms:test-key"),
	} {
		step("encryption: "+name, client.SetBucketEncryption(ctx, bucket, method), func() (any, error) {
			found, err := client.GetBucketEncryption(ctx, bucket)
			if err != nil {
				return nil, err
			}
			_, err = client.PutObject(ctx, bucket, "secret", strings.NewReader("a"), 1, minio.PutObjectOptions{})
			return found.Rules[0].Apply, err
		})
	}

	labels, err := tags.NewTags(map[string]string{"team": "a b+c=d"}, false)
	must(err)
	step("tags", client.SetBucketTagging(ctx, bucket, labels), func() (any, error) {
		found, err := client.GetBucketTagging(ctx, bucket)
		if err != nil {
			return nil, err
		}
		return found.ToMap(), nil
	})

	versioning := func() (any, error) {
		found, err := client.GetBucketVersioning(ctx, bucket)
		return found.Status, err
	}
	step("enable versioning", client.EnableVersioning(ctx, bucket), versioning)
	step("suspend versioning", client.SuspendVersioning(ctx, bucket), versioning)

	lock := func() (any, error) {
		enabled, mode, period, unit, err := client.GetObjectLockConfig(ctx, vault)
		return []any{enabled, mode, period, unit}, err
	}
	mode, period, unit := minio.Governance, uint(1), minio.Years
	step("default retention", client.SetObjectLockConfig(ctx, vault, &mode, &period, &unit), lock)
	step("no default retention", client.SetObjectLockConfig(ctx, vault, nil, nil, nil), lock)

	must(json.NewEncoder(os.Stdout).Encode(results))
}

func must(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
