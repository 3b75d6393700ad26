"""The S3 operations with no or partial support. A functional test checks both lists."""

NOT_OFFERED = frozenset(
    """
    CreateBucketMetadataConfiguration CreateBucketMetadataTableConfiguration CreateSession
    DeleteBucketMetadataConfiguration DeleteBucketMetadataTableConfiguration DeleteObjectAnnotation
    GetBucketMetadataConfiguration GetBucketMetadataTableConfiguration
    GetObjectAnnotation GetObjectTorrent ListDirectoryBuckets
    PutBucketAccelerateConfiguration PutBucketAnalyticsConfiguration PutBucketEncryption
    PutBucketIntelligentTieringConfiguration PutBucketInventoryConfiguration
    PutBucketMetricsConfiguration PutObjectAnnotation
    SelectObjectContent UpdateBucketMetadataAnnotationTableConfiguration
    UpdateBucketMetadataInventoryTableConfiguration UpdateBucketMetadataJournalTableConfiguration
    UpdateObjectEncryption WriteGetObjectResponse
    GetBucketDefaultStorageClass GetPart PutBucketDefaultStorageClass
    """.split()
)
NEVER_CONFIGURED = {
    "DeleteBucketAnalyticsConfiguration": "NoSuchConfiguration",
    "DeleteBucketIntelligentTieringConfiguration": "NoSuchConfiguration",
    "DeleteBucketInventoryConfiguration": "NoSuchConfiguration",
    "DeleteBucketMetricsConfiguration": "NoSuchConfiguration",
    "DeleteBucketReplication": "",
    "GetBucketAccelerateConfiguration": "",
    "GetBucketAnalyticsConfiguration": "NoSuchConfiguration",
    "GetBucketIntelligentTieringConfiguration": "NoSuchConfiguration",
    "GetBucketInventoryConfiguration": "NoSuchConfiguration",
    "GetBucketLogging": "",
    "GetBucketMetricsConfiguration": "NoSuchConfiguration",
    "GetBucketReplication": "ReplicationConfigurationNotFoundError",
    "GetBucketRequestPayment": "",
    "ListBucketAnalyticsConfigurations": "",
    "ListBucketIntelligentTieringConfigurations": "",
    "ListBucketInventoryConfigurations": "",
    "ListBucketMetricsConfigurations": "",
    "PutBucketRequestPayment": "",
}
"""What these answer, or the codes of their errors: the PUTs say what is the case anyway."""
