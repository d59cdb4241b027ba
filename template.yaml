# One bus: `deploy/up NAME`, or `sam build && sam deploy`. docs/aws.md says how to run it, ARCHITECTURE.md how it works.
#
# Everything has a name that begins with the stack's, so that the functions find it without a look-up and a policy can name it:
# queues and topics of consumers and workspaces (<stack>-c….fifo, <stack>-w….fifo) are made by the bus itself and removed with the stack.
# A second stack in the same account and region must not be named <first stack>-c… or <first stack>-w….
AWSTemplateFormatVersion: "2010-09-09"
# Not AWS::LanguageExtensions: it refuses a parameter as the DeletionPolicy of a resource whose condition is false.
Transform: AWS::Serverless-2016-10-31
Description: storybus, a message bus for newsrooms

Metadata:
  AWS::CloudFormation::Interface:
    ParameterGroups:
      - Label: {default: Data}
        Parameters: [ArchiveDays, ArchiveSettleSeconds, PointInTimeRecovery, DeletionProtection, DataOnDeletion, ExistingTables]
      - Label: {default: Load}
        Parameters: [ThrottleRate, ThrottleBurst, PublishConcurrency, PullConcurrency, PushConcurrency, GrantsSeconds]
      - Label: {default: Releases}
        Parameters: [Release, Architecture]
      - Label: {default: Monitoring}
        Parameters: [LogRetentionDays, AlarmEmail, AlarmTopicArn, Tracing]
      - Label: {default: Security}
        Parameters: [KmsKeyArn, PermissionsBoundary, ReaderAccounts, SingleSignOn, PushAllow, Push]
      - Label: {default: Addresses}
        Parameters: [DomainName, CertificateArn, TruststoreUri, BaseUrl, EndpointUrl]

Parameters:
  Architecture:
    Type: String
    Default: arm64
    AllowedValues: [arm64, x86_64]
    Description: The architecture that the functions were built for (STORYBUS_ARCHITECTURE of sam build).
  Release:
    Type: String
    Default: AllAtOnce
    AllowedValues: [Canary10Percent10Minutes, Canary10Percent30Minutes, Linear10PercentEvery3Minutes, AllAtOnce]
    Description: How requests move to a new version. The gradual ways need CodeDeploy, and an alarm rolls them back. AllAtOnce ignores alarms.
  ArchiveDays:
    Type: Number
    Default: 30
    MinValue: 1
    MaxValue: 365
    Description: How many days messages are archived, and how far back a replay reaches.
  ArchiveSettleSeconds:
    Type: Number
    Default: 60
    MinValue: 1
    MaxValue: 300
    Description: The seconds until the archive queue's message counts include a new message. A replay up to the present waits this long. Keep the default on AWS.
  GrantsSeconds:
    Type: Number
    Default: 60
    MinValue: 0
    MaxValue: 60
    Description: The seconds for which a function caches a client's permissions. A lower value locks out a disabled client sooner, and costs more reads.
  PointInTimeRecovery:
    Type: String
    Default: "true"
    AllowedValues: ["true", "false"]
    Description: Whether both tables can be restored to any second of the last 35 days.
  DeletionProtection:
    Type: String
    Default: "true"
    AllowedValues: ["true", "false"]
    Description: Whether the tables are protected against deletion. To delete the stack with its data, turn this off in a separate update first.
  DataOnDeletion:
    Type: String
    Default: Retain
    AllowedValues: [Retain, RetainExceptOnCreate, Delete]
    Description: What happens to the tables when the stack is deleted. Queues and topics are always deleted.
  ExistingTables:
    Type: String
    Default: "false"
    AllowedValues: ["true", "false"]
    Description: Use the tables that a deleted stack of the same name left behind, instead of creating new ones.
  ThrottleRate:
    Type: Number
    Default: 500
    MinValue: 0
    Description: The requests per second that each route of the API accepts from all clients of the usual address together. Further requests get status 429.
  ThrottleBurst:
    Type: Number
    Default: 1000
    MinValue: 0
    Description: The number of requests that each route accepts in a burst. With both values 0, the API refuses every request, also at the vendors' stages.
  PublishConcurrency:
    Type: Number
    Default: 0
    MinValue: 0
    Description: The reserved concurrency of the publish function, which is also its maximum. 0 reserves none.
  PullConcurrency:
    Type: Number
    Default: 0
    MinValue: 0
    Description: The reserved concurrency of the pull function, which is also its maximum. Each waiting receive uses one instance. 0 reserves none.
  PushConcurrency:
    Type: Number
    Default: 0
    MinValue: 0
    Description: >-
      The reserved concurrency of the push function, which is also its maximum. Each busy push consumer uses up to 5 instances, or its `push_concurrency` if that fits, so give at least 5.
      0 reserves none; then at most 100 instances wait for endpoints that are known to be slow.
  LogRetentionDays:
    Type: Number
    Default: 30
    AllowedValues: [1, 3, 5, 7, 14, 30, 60, 90, 120, 150, 180, 365, 400, 545, 731, 1096, 1827, 2192, 2557, 2922, 3288, 3653]
    Description: How many days logs are kept.
  AlarmEmail:
    Type: String
    Default: ""
    Description: An email address for alarm notifications, for which the stack creates an SNS topic. Required unless AlarmTopicArn is set. With the word none, alarms notify no one.
  AlarmTopicArn:
    Type: String
    Default: ""
    AllowedPattern: "|arn:.+|[{][{]resolve:.+"
    ConstraintDescription: must be the ARN of a topic, not its name
    Description: The ARN of an existing SNS topic for alarm notifications. If it is set, AlarmEmail is ignored.
  Tracing:
    Type: String
    Default: PassThrough
    AllowedValues: [PassThrough, Active]
    Description: Active sends traces of the functions to AWS X-Ray.
  KmsKeyArn:
    Type: String
    Default: ""
    AllowedPattern: "|arn:[a-z-]+:kms:[a-z0-9-]+:[0-9]{12}:key/[A-Za-z0-9-]+"
    ConstraintDescription: must be the ARN of a key, not an alias
    Description: Your KMS key for the tables, queues, topics, logs and the secret. Check its policy with storybus deploy-preflight. Empty for AWS's keys.
  PermissionsBoundary:
    Type: String
    Default: ""
    Description: The ARN of a managed policy that becomes the permissions boundary of every role. Empty for none.
  ReaderAccounts:
    Type: String
    Default: ""
    AllowedPattern: "| *[0-9]{12} *(, *[0-9]{12} *)*"
    ConstraintDescription: must be AWS account ids of twelve digits, separated by commas
    Description: Further AWS accounts whose roles an operator may let read a consumer's queue, separated by commas. Empty for none.
  SingleSignOn:
    Description: Whether the console offers OpenID Connect. Its settings are in the secret STACKNAME-sso, which you create
    Type: String
    Default: "false"
    AllowedValues: ["true", "false"]
  PushAllow:
    Type: String
    Default: ""
    AllowedPattern: "[, ]*((((25[0-5]|2[0-4][0-9]|[01][0-9]{2}|[0-9]{1,2})[.]){3}(25[0-5]|2[0-4][0-9]|[01][0-9]{2}|[0-9]{1,2})(/(3[0-2]|[0-2]?[0-9]))?|(?=[^,]*::|([^,:]+:){6})([0-9A-Fa-f]{0,4}:){2,8}([0-9A-Fa-f]{0,4}|([0-9]+[.]){3}[0-9]+)(/(12[0-8]|1[01][0-9]|0[0-9]{2}|[0-9]{1,2}))?) *(,[, ]*|$))*"
    ConstraintDescription: must be networks such as 10.20.0.0/16 or fd00::/64, or addresses, separated by commas
    Description: Networks in which push endpoints need no TLS, separated by commas. The function is in no VPC, so it reaches no private network.
  Push:
    Type: String
    Default: "true"
    AllowedValues: ["true", "false"]
    Description: Whether messages are pushed to the consumers' endpoints. With false they wait, as they must in a restored copy, and the bus posts no notices.
  DomainName:
    Type: String
    Default: ""
    Description: A custom domain for the API, such as bus.example.org. Empty for none.
  CertificateArn:
    Type: String
    Default: ""
    Description: The certificate of DomainName in AWS Certificate Manager, in the region of the stack.
  TruststoreUri:
    Type: String
    Default: ""
    Description: A PEM file in S3 with certificate authorities (s3://bucket/file). Clients of DomainName then need a certificate from one of them (mutual TLS).
  BaseUrl:
    Type: String
    Default: ""
    Description: The base URL that clients use if it is neither the API's own nor DomainName, such as https://example.org/bus/v1/.
  EndpointUrl:
    Type: String
    Default: ""
    Description: The URL of the AWS emulator, for the local stack only. Leave it empty on AWS.

Rules:
  AlarmsReachSomeone:
    RuleCondition: !Equals [!Ref AlarmTopicArn, ""]
    Assertions:
      - Assert: !Not [!Equals [!Ref AlarmEmail, ""]]
        AssertDescription: Alarms need a recipient. Set AlarmEmail or AlarmTopicArn, or AlarmEmail=none to notify no one.
  CertificateForDomain:
    RuleCondition: !Not [!Equals [!Ref DomainName, ""]]
    Assertions:
      - Assert: !Not [!Equals [!Ref CertificateArn, ""]]
        AssertDescription: DomainName needs CertificateArn.
  KeepExistingTables: # else a stack that has created its tables would delete them with this update
    RuleCondition: !Equals [!Ref ExistingTables, "true"]
    Assertions:
      - Assert: !Not [!Equals [!Ref DataOnDeletion, Delete]]
        AssertDescription: ExistingTables=true needs DataOnDeletion=Retain. Delete such tables yourself, after the stack.

# SAM evaluates a mapping in DeploymentPreference.Enabled, but no condition.
Mappings:
  Releases:
    Canary10Percent10Minutes: {Gradual: true}
    Canary10Percent30Minutes: {Gradual: true}
    Linear10PercentEvery3Minutes: {Gradual: true}
    AllAtOnce: {Gradual: false}

Conditions:
  IsGradual: !Not [!Equals [!Ref Release, AllAtOnce]]
  ReservesPublish: !Not [!Equals [!Ref PublishConcurrency, "0"]]
  ReservesPull: !Not [!Equals [!Ref PullConcurrency, "0"]]
  ReservesPush: !Not [!Equals [!Ref PushConcurrency, "0"]]
  HasAlarmTopic: !Not [!Equals [!Ref AlarmTopicArn, ""]]
  MakesAlarmTopic: !And [!Not [!Condition HasAlarmTopic], !Not [!Equals [!Ref AlarmEmail, ""]], !Not [!Equals [!Ref AlarmEmail, none]]]
  Notifies: !Or [!Condition HasAlarmTopic, !Condition MakesAlarmTopic]
  IsClosed: !And [!Equals [!Ref ThrottleBurst, "0"], !Or [!Equals [!Ref ThrottleRate, "0"], !Equals [!Ref ThrottleRate, "0.0"]]]
  HasBaseUrl: !Not [!Equals [!Ref BaseUrl, ""]]
  HasDomain: !Not [!Equals [!Ref DomainName, ""]]
  HasTruststore: !Not [!Equals [!Ref TruststoreUri, ""]]
  HasBoundary: !Not [!Equals [!Ref PermissionsBoundary, ""]]
  HasKey: !Not [!Equals [!Ref KmsKeyArn, ""]]
  CreatesTables: !Equals [!Ref ExistingTables, "false"]
  Traces: !Equals [!Ref Tracing, Active]
  IsLocal: !Not [!Equals [!Ref EndpointUrl, ""]]

# A parameter that these settings use must be in ParameterDigest too.
Globals:
  Function:
    Runtime: provided.al2023
    Handler: bootstrap
    CodeUri: packaging/sources
    Architectures: [!Ref Architecture]
    MemorySize: 256
    Timeout: 15
    Tracing: !Ref Tracing
    LoggingConfig:
      LogFormat: JSON
      SystemLogLevel: WARN
    Environment:
      Variables:
        STORYBUS_PREFIX: !Ref AWS::StackName
        STORYBUS_ACCOUNT: !Ref AWS::AccountId
        STORYBUS_PARTITION: !Ref AWS::Partition
        STORYBUS_TABLE: !Sub ${AWS::StackName}-bus
        STORYBUS_ARCHIVE_TABLE: !Sub ${AWS::StackName}-archive
        STORYBUS_ARCHIVE_DAYS: !Ref ArchiveDays
        STORYBUS_ARCHIVE_SETTLE_SECONDS: !Ref ArchiveSettleSeconds
        STORYBUS_GRANTS_SECONDS: !Ref GrantsSeconds
        STORYBUS_SIGNING_KEYS: !Sub ${AWS::StackName}-signing-keys
        STORYBUS_ISSUER: !If [HasBaseUrl, !Ref BaseUrl, !If [HasDomain, !Sub "https://${DomainName}/v1/", !Sub "https://${Api}.execute-api.${AWS::Region}.${AWS::URLSuffix}/v1/"]]
        STORYBUS_ALARM_TOPIC: !If [HasAlarmTopic, !Ref AlarmTopicArn, !If [MakesAlarmTopic, !Ref AlarmTopic, !Ref AWS::NoValue]]
        STORYBUS_KMS_KEY: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]
        STORYBUS_QUEUE_ENDPOINT: !If [IsLocal, !Ref EndpointUrl, !Ref AWS::NoValue]
        AWS_ENDPOINT_URL: !If [IsLocal, !Ref EndpointUrl, !Ref AWS::NoValue]

Resources:
  # --- Data ---
  # The tables come last, and policies and functions name them without a reference. So a first deployment that fails, fails before
  # there is a table that the rollback would keep.
  # SSEEnabled: false means DynamoDB's own key. The key aws/dynamodb does not exist yet in a new account.

  # Records, stories, registry, jobs, dead letters; crates/aws/src/dynamodb/keys.rs lists its items.
  BusTable:
    Type: AWS::DynamoDB::Table
    Condition: CreatesTables
    DependsOn: Start
    DeletionPolicy: !Ref DataOnDeletion
    UpdateReplacePolicy: Retain
    Properties:
      TableName: !Sub ${AWS::StackName}-bus
      BillingMode: PAY_PER_REQUEST
      DeletionProtectionEnabled: !Ref DeletionProtection
      PointInTimeRecoverySpecification:
        PointInTimeRecoveryEnabled: !Ref PointInTimeRecovery
      SSESpecification:
        SSEEnabled: !If [HasKey, true, false]
        SSEType: !If [HasKey, KMS, !Ref AWS::NoValue]
        KMSMasterKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]
      TimeToLiveSpecification: {AttributeName: expires_at, Enabled: true}
      AttributeDefinitions:
        - {AttributeName: pk, AttributeType: S}
        - {AttributeName: sk, AttributeType: S}
        - {AttributeName: list_pk, AttributeType: S}
        - {AttributeName: list_sk, AttributeType: S}
      KeySchema: [{AttributeName: pk, KeyType: HASH}, {AttributeName: sk, KeyType: RANGE}]
      GlobalSecondaryIndexes:
        - IndexName: by_list
          KeySchema: [{AttributeName: list_pk, KeyType: HASH}, {AttributeName: list_sk, KeyType: RANGE}]
          Projection: {ProjectionType: KEYS_ONLY}

  # Every message that was published.
  ArchiveTable:
    Type: AWS::DynamoDB::Table
    Condition: CreatesTables
    DependsOn: Start
    DeletionPolicy: !Ref DataOnDeletion
    UpdateReplacePolicy: Retain
    Properties:
      TableName: !Sub ${AWS::StackName}-archive
      BillingMode: PAY_PER_REQUEST
      DeletionProtectionEnabled: !Ref DeletionProtection
      PointInTimeRecoverySpecification:
        PointInTimeRecoveryEnabled: !Ref PointInTimeRecovery
      SSESpecification:
        SSEEnabled: !If [HasKey, true, false]
        SSEType: !If [HasKey, KMS, !Ref AWS::NoValue]
        KMSMasterKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]
      TimeToLiveSpecification: {AttributeName: expires_at, Enabled: true}
      AttributeDefinitions:
        - {AttributeName: pk, AttributeType: S}
        - {AttributeName: sk, AttributeType: S}
        - {AttributeName: m, AttributeType: S}
        - {AttributeName: s, AttributeType: S}
        - {AttributeName: c, AttributeType: S}
        - {AttributeName: p, AttributeType: S}
      KeySchema: [{AttributeName: pk, KeyType: HASH}, {AttributeName: sk, KeyType: RANGE}]
      GlobalSecondaryIndexes:
        - IndexName: by_message
          KeySchema: [{AttributeName: m, KeyType: HASH}, {AttributeName: sk, KeyType: RANGE}]
          Projection: {ProjectionType: KEYS_ONLY}
        - IndexName: by_story
          KeySchema: [{AttributeName: s, KeyType: HASH}, {AttributeName: sk, KeyType: RANGE}]
          Projection: {ProjectionType: KEYS_ONLY}
        - IndexName: by_change
          KeySchema: [{AttributeName: pk, KeyType: HASH}, {AttributeName: p, KeyType: RANGE}]
          Projection: {ProjectionType: KEYS_ONLY}
        - IndexName: by_correlation
          KeySchema: [{AttributeName: c, KeyType: HASH}, {AttributeName: sk, KeyType: RANGE}]
          Projection: {ProjectionType: KEYS_ONLY}

  # The keys that sign tokens. Made empty; the first key comes from the setup below and is never in a template.
  SigningKeys:
    Type: AWS::SecretsManager::Secret
    Properties:
      Name: !Sub ${AWS::StackName}-signing-keys
      Description: The keys that sign the tokens of the bus
      KmsKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  # --- Queues ---
  # A queue waits at least as long as its function may run before it gives a message out again.

  # From every topic to the archive. Nothing may be missing there, so it is tried for three days before it is set aside.
  ArchiveQueue:
    Type: AWS::SQS::Queue
    Properties:
      QueueName: !Sub ${AWS::StackName}-archive.fifo
      FifoQueue: true
      DeduplicationScope: messageGroup
      FifoThroughputLimit: perMessageGroupId
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: !If [HasKey, false, true]
      KmsMasterKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]
      # A batch that comes again must send its copies within the five minutes in which SQS recognises them. With less than
      # this, one failed invocation stops the archive's watermark until the queue is empty (archive/watermark.rs).
      VisibilityTimeout: 270
      RedrivePolicy: {deadLetterTargetArn: !GetAtt ArchiveFailed.Arn, maxReceiveCount: 1000}

  ArchiveFailed:
    Type: AWS::SQS::Queue
    Properties:
      QueueName: !Sub ${AWS::StackName}-archive-failed.fifo
      FifoQueue: true
      DeduplicationScope: messageGroup
      FifoThroughputLimit: perMessageGroupId
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: !If [HasKey, false, true]
      KmsMasterKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  # What a topic could not deliver to the queue above.
  ArchiveUndelivered:
    Type: AWS::SQS::Queue
    Properties:
      QueueName: !Sub ${AWS::StackName}-archive-undelivered.fifo
      FifoQueue: true
      DeduplicationScope: messageGroup
      FifoThroughputLimit: perMessageGroupId
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: !If [HasKey, false, true]
      KmsMasterKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  # What consumers received too often: the way into the table of dead letters.
  DeadLetters:
    Type: AWS::SQS::Queue
    Properties:
      QueueName: !Sub ${AWS::StackName}-dead-letters.fifo
      FifoQueue: true
      DeduplicationScope: messageGroup
      FifoThroughputLimit: perMessageGroupId
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: !If [HasKey, false, true]
      KmsMasterKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]
      VisibilityTimeout: 90
      RedrivePolicy: {deadLetterTargetArn: !GetAtt DeadLettersFailed.Arn, maxReceiveCount: 1000}

  DeadLettersFailed:
    Type: AWS::SQS::Queue
    Properties:
      QueueName: !Sub ${AWS::StackName}-dead-letters-failed.fifo
      FifoQueue: true
      DeduplicationScope: messageGroup
      FifoThroughputLimit: perMessageGroupId
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: !If [HasKey, false, true]
      KmsMasterKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  # What drives the jobs: a message says that a job has something to do.
  ReplayQueue:
    Type: AWS::SQS::Queue
    Properties:
      QueueName: !Sub ${AWS::StackName}-replay.fifo
      FifoQueue: true
      DeduplicationScope: messageGroup
      FifoThroughputLimit: perMessageGroupId
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: !If [HasKey, false, true]
      KmsMasterKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]
      VisibilityTimeout: 90
      RedrivePolicy: {deadLetterTargetArn: !GetAtt ReplayFailed.Arn, maxReceiveCount: 20}

  ReplayFailed:
    Type: AWS::SQS::Queue
    Properties:
      QueueName: !Sub ${AWS::StackName}-replay-failed.fifo
      FifoQueue: true
      DeduplicationScope: messageGroup
      FifoThroughputLimit: perMessageGroupId
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: !If [HasKey, false, true]
      KmsMasterKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  RedriveQueue:
    Type: AWS::SQS::Queue
    Properties:
      QueueName: !Sub ${AWS::StackName}-redrive.fifo
      FifoQueue: true
      DeduplicationScope: messageGroup
      FifoThroughputLimit: perMessageGroupId
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: !If [HasKey, false, true]
      KmsMasterKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]
      VisibilityTimeout: 90
      RedrivePolicy: {deadLetterTargetArn: !GetAtt RedriveFailed.Arn, maxReceiveCount: 20}

  RedriveFailed:
    Type: AWS::SQS::Queue
    Properties:
      QueueName: !Sub ${AWS::StackName}-redrive-failed.fifo
      FifoQueue: true
      DeduplicationScope: messageGroup
      FifoThroughputLimit: perMessageGroupId
      MessageRetentionPeriod: 1209600
      SqsManagedSseEnabled: !If [HasKey, false, true]
      KmsMasterKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  # Only topics of this bus may send. SQS takes one resource in a statement, so each queue has its own policy.
  ArchiveQueuePolicy:
    Type: AWS::SQS::QueuePolicy
    Properties:
      Queues: [!Ref ArchiveQueue]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: {Service: sns.amazonaws.com}
            Action: sqs:SendMessage
            Resource: !GetAtt ArchiveQueue.Arn
            Condition:
              ArnLike: {"aws:SourceArn": !Sub "arn:${AWS::Partition}:sns:${AWS::Region}:${AWS::AccountId}:${AWS::StackName}-w*.fifo"}
              StringEquals: {"aws:SourceAccount": !Ref "AWS::AccountId"}

  ArchiveUndeliveredPolicy:
    Type: AWS::SQS::QueuePolicy
    DependsOn: ArchiveQueuePolicy # its update from release 0.3 clears the policy of this queue
    Properties:
      Queues: [!Ref ArchiveUndelivered]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: {Service: sns.amazonaws.com}
            Action: sqs:SendMessage
            Resource: !GetAtt ArchiveUndelivered.Arn
            Condition:
              ArnLike: {"aws:SourceArn": !Sub "arn:${AWS::Partition}:sns:${AWS::Region}:${AWS::AccountId}:${AWS::StackName}-w*.fifo"}
              StringEquals: {"aws:SourceAccount": !Ref "AWS::AccountId"}

  # Each sweep sends a probe this way to the function archive. The alarm Stopped rings when none arrives.
  WatchdogTopic:
    Type: AWS::SNS::Topic
    Properties:
      TopicName: !Sub ${AWS::StackName}-watchdog.fifo
      FifoTopic: true
      KmsMasterKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]
      Subscription:
        - {Protocol: sqs, Endpoint: !GetAtt ArchiveQueue.Arn}

  # --- Functions: each its log group, its role with what its ports call, and itself ---
  # Their Metadata runs make in the checkout, with any configuration. By default SAM copies the checkout for each function.

  PublishLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-publish
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  PublishRole:
    Type: AWS::IAM::Role
    Properties:
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundary, !Ref AWS::NoValue]
      ManagedPolicyArns: !If [Traces, [!Sub "arn:${AWS::Partition}:iam::aws:policy/AWSXRayDaemonWriteAccess"], !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: lambda.amazonaws.com}, Action: "sts:AssumeRole"}]
      Policies:
        - PolicyName: publish
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - {Effect: Allow, Action: ["logs:CreateLogStream", "logs:PutLogEvents"], Resource: !GetAtt PublishLogs.Arn}
              - Effect: Allow
                Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:DeleteItem, dynamodb:ConditionCheckItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-bus"
              - Effect: Allow
                Action: [sns:Publish]
                Resource: !Sub "arn:${AWS::Partition}:sns:${AWS::Region}:${AWS::AccountId}:${AWS::StackName}-w*.fifo"
              # A late retry asks the archive whether its message was published. So does a late copy of a kill.
              - Effect: Allow
                Action: [dynamodb:GetItem, dynamodb:BatchGetItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive"
              - Effect: Allow
                Action: [dynamodb:Query]
                Resource:
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive/index/by_message"
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive/index/by_story"

  PublishFunction:
    Type: AWS::Serverless::Function
    DependsOn: BuildCheck
    Metadata: {BuildMethod: makefile, ProjectRootDirectory: functions, ContextPath: ., WorkingDirectory: .}
    Properties:
      FunctionName: !Sub ${AWS::StackName}-publish
      Role: !GetAtt PublishRole.Arn
      MemorySize: 512
      LoggingConfig: {LogGroup: !Ref PublishLogs}
      ReservedConcurrentExecutions: !If [ReservesPublish, !Ref PublishConcurrency, !Ref AWS::NoValue]
      Environment:
        Variables:
          STACK_PARAMETERS: !GetAtt ParameterDigest.Digest
      VersionDescription: !GetAtt ParameterDigest.Digest
      AutoPublishAlias: live
      AutoPublishAliasAllProperties: true
      DeploymentPreference:
        Enabled: !FindInMap [Releases, !Ref Release, Gradual]
        Type: !Ref Release
        Role: !If [IsGradual, !GetAtt ReleaseRole.Arn, !Ref AWS::NoValue]
        Alarms: !If [IsGradual, [!Ref ReleasePublish, !Ref ErrorsArchive, !Ref PanicsArchive, !Ref ErrorsPush, !Ref PanicsPush], [!Ref AWS::NoValue]]

  # A receive waits up to 20 s.
  PullLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-pull
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  PullRole:
    Type: AWS::IAM::Role
    Properties:
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundary, !Ref AWS::NoValue]
      ManagedPolicyArns: !If [Traces, [!Sub "arn:${AWS::Partition}:iam::aws:policy/AWSXRayDaemonWriteAccess"], !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: lambda.amazonaws.com}, Action: "sts:AssumeRole"}]
      Policies:
        - PolicyName: pull
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - {Effect: Allow, Action: ["logs:CreateLogStream", "logs:PutLogEvents"], Resource: !GetAtt PullLogs.Arn}
              - Effect: Allow
                Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:Query, dynamodb:PutItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-bus"
              - Effect: Allow
                Action: [dynamodb:GetItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive"
              - Effect: Allow
                Action: [dynamodb:Query]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive/index/by_message"
              - Effect: Allow
                Action: [sqs:ReceiveMessage, sqs:DeleteMessage, sqs:ChangeMessageVisibility]
                Resource: !Sub "arn:${AWS::Partition}:sqs:${AWS::Region}:${AWS::AccountId}:${AWS::StackName}-c*.fifo"

  PullFunction:
    Type: AWS::Serverless::Function
    DependsOn: BuildCheck
    Metadata: {BuildMethod: makefile, ProjectRootDirectory: functions, ContextPath: ., WorkingDirectory: .}
    Properties:
      FunctionName: !Sub ${AWS::StackName}-pull
      Role: !GetAtt PullRole.Arn
      MemorySize: 128 # it mostly waits for SQS, and Lambda charges for memory and time
      Timeout: 27
      LoggingConfig: {LogGroup: !Ref PullLogs}
      ReservedConcurrentExecutions: !If [ReservesPull, !Ref PullConcurrency, !Ref AWS::NoValue]
      Environment:
        Variables:
          STACK_PARAMETERS: !GetAtt ParameterDigest.Digest
      VersionDescription: !GetAtt ParameterDigest.Digest
      AutoPublishAlias: live
      AutoPublishAliasAllProperties: true
      DeploymentPreference:
        Enabled: !FindInMap [Releases, !Ref Release, Gradual]
        Type: !Ref Release
        Role: !If [IsGradual, !GetAtt ReleaseRole.Arn, !Ref AWS::NoValue]
        Alarms: !If [IsGradual, [!Ref ReleasePull, !Ref ErrorsArchive, !Ref PanicsArchive, !Ref ErrorsPush, !Ref PanicsPush], [!Ref AWS::NoValue]]

  # Posts webhooks. The bus creates an event source mapping for the queue of each push consumer (crates/aws/src/push_sources.rs).
  PushLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-push
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  PushRole:
    Type: AWS::IAM::Role
    Properties:
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundary, !Ref AWS::NoValue]
      ManagedPolicyArns: !If [Traces, [!Sub "arn:${AWS::Partition}:iam::aws:policy/AWSXRayDaemonWriteAccess"], !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: lambda.amazonaws.com}, Action: "sts:AssumeRole"}]
      Policies:
        - PolicyName: push
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - {Effect: Allow, Action: ["logs:CreateLogStream", "logs:PutLogEvents"], Resource: !GetAtt PushLogs.Arn}
              - Effect: Allow
                Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:Query, dynamodb:PutItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-bus"
              - Effect: Allow
                Action: [dynamodb:GetItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive"
              - Effect: Allow
                Action: [dynamodb:Query]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive/index/by_message"
              - Effect: Allow
                Action: [sqs:ReceiveMessage, sqs:DeleteMessage, sqs:ChangeMessageVisibility, sqs:GetQueueAttributes]
                Resource: !Sub "arn:${AWS::Partition}:sqs:${AWS::Region}:${AWS::AccountId}:${AWS::StackName}-c*.fifo"

  PushFunction:
    Type: AWS::Serverless::Function
    DependsOn: BuildCheck
    Metadata: {BuildMethod: makefile, ProjectRootDirectory: functions, ContextPath: ., WorkingDirectory: .}
    Properties:
      FunctionName: !Sub ${AWS::StackName}-push
      Role: !GetAtt PushRole.Arn
      Timeout: 60
      LoggingConfig: {LogGroup: !Ref PushLogs}
      ReservedConcurrentExecutions: !If [ReservesPush, !Ref PushConcurrency, !Ref AWS::NoValue]
      Environment:
        Variables:
          STORYBUS_PUSH: !Ref Push
          STORYBUS_PUSH_ALLOW: !Ref PushAllow

  # A secret is checked by a slow hash of 19 MiB, hence the memory, which is also processor time. New accounts allow no more.
  TokenLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-token
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  TokenRole:
    Type: AWS::IAM::Role
    Properties:
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundary, !Ref AWS::NoValue]
      ManagedPolicyArns: !If [Traces, [!Sub "arn:${AWS::Partition}:iam::aws:policy/AWSXRayDaemonWriteAccess"], !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: lambda.amazonaws.com}, Action: "sts:AssumeRole"}]
      Policies:
        - PolicyName: token
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - {Effect: Allow, Action: ["logs:CreateLogStream", "logs:PutLogEvents"], Resource: !GetAtt TokenLogs.Arn}
              - Effect: Allow
                Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:PutItem, dynamodb:UpdateItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-bus"
              - {Effect: Allow, Action: ["secretsmanager:GetSecretValue"], Resource: !Ref SigningKeys}
              # Secrets Manager adds six characters to the name.
              - Effect: Allow
                Action: [secretsmanager:GetSecretValue]
                Resource: !Sub "arn:${AWS::Partition}:secretsmanager:${AWS::Region}:${AWS::AccountId}:secret:${AWS::StackName}-sso-??????"

  TokenFunction:
    Type: AWS::Serverless::Function
    DependsOn: BuildCheck
    Metadata: {BuildMethod: makefile, ProjectRootDirectory: functions, ContextPath: ., WorkingDirectory: .}
    Properties:
      FunctionName: !Sub ${AWS::StackName}-token
      Role: !GetAtt TokenRole.Arn
      MemorySize: 512
      LoggingConfig: {LogGroup: !Ref TokenLogs}
      Environment:
        Variables:
          STORYBUS_SINGLE_SIGN_ON: !Ref SingleSignOn
          STACK_PARAMETERS: !GetAtt ParameterDigest.Digest
      VersionDescription: !GetAtt ParameterDigest.Digest
      AutoPublishAlias: live
      AutoPublishAliasAllProperties: true
      DeploymentPreference:
        Enabled: !FindInMap [Releases, !Ref Release, Gradual]
        Type: !Ref Release
        Role: !If [IsGradual, !GetAtt ReleaseRole.Arn, !Ref AWS::NoValue]
        Alarms: !If [IsGradual, [!Ref ReleaseToken, !Ref ErrorsArchive, !Ref PanicsArchive, !Ref ErrorsPush, !Ref PanicsPush], [!Ref AWS::NoValue]]

  # The operator API: it makes the topics of workspaces and the queues of consumers.
  AdminLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-admin
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  AdminRole:
    Type: AWS::IAM::Role
    Properties:
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundary, !Ref AWS::NoValue]
      ManagedPolicyArns: !If [Traces, [!Sub "arn:${AWS::Partition}:iam::aws:policy/AWSXRayDaemonWriteAccess"], !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: lambda.amazonaws.com}, Action: "sts:AssumeRole"}]
      Policies:
        - PolicyName: admin
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - {Effect: Allow, Action: ["logs:CreateLogStream", "logs:PutLogEvents"], Resource: !GetAtt AdminLogs.Arn}
              - Effect: Allow
                Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:Query, dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:DeleteItem, dynamodb:ConditionCheckItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-bus"
              - Effect: Allow
                Action: [dynamodb:Query, dynamodb:GetItem, dynamodb:BatchGetItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive"
              - Effect: Allow
                Action: [dynamodb:Query]
                Resource:
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-bus/index/by_list"
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive/index/by_message"
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive/index/by_story"
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive/index/by_correlation"
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive/index/by_change"
              - Effect: Allow
                Action: [sqs:CreateQueue, sqs:DeleteQueue, sqs:SetQueueAttributes, sqs:GetQueueAttributes, sqs:PurgeQueue, sqs:TagQueue]
                Resource: !Sub "arn:${AWS::Partition}:sqs:${AWS::Region}:${AWS::AccountId}:${AWS::StackName}-c*.fifo"
              # After a restore: whether the archive has all events yet.
              - {Effect: Allow, Action: ["sqs:GetQueueAttributes"], Resource: !GetAtt ArchiveQueue.Arn}
              # The tags of the stack, for what the bus creates. This call returns no key.
              - {Effect: Allow, Action: ["secretsmanager:DescribeSecret"], Resource: !Ref SigningKeys}
              # The console judges each request of a user of single sign-on by the present settings.
              - Effect: Allow
                Action: [secretsmanager:GetSecretValue]
                Resource: !Sub "arn:${AWS::Partition}:secretsmanager:${AWS::Region}:${AWS::AccountId}:secret:${AWS::StackName}-sso-??????"
              - Effect: Allow
                Action: [sns:CreateTopic, sns:DeleteTopic, sns:Subscribe, sns:ListSubscriptionsByTopic, sns:TagResource, sns:Publish]
                Resource: !Sub "arn:${AWS::Partition}:sns:${AWS::Region}:${AWS::AccountId}:${AWS::StackName}-w*.fifo"
              # AWS documents the topic as their resource, and their requests name the subscription.
              - Effect: Allow
                Action: [sns:SetSubscriptionAttributes, sns:Unsubscribe]
                Resource:
                  - !Sub "arn:${AWS::Partition}:sns:${AWS::Region}:${AWS::AccountId}:${AWS::StackName}-w*.fifo"
                  - !Sub "arn:${AWS::Partition}:sns:${AWS::Region}:${AWS::AccountId}:${AWS::StackName}-w*.fifo:*"
              - Effect: Allow
                Action: [cloudwatch:PutMetricAlarm, cloudwatch:DeleteAlarms, cloudwatch:TagResource]
                Resource: !Sub "arn:${AWS::Partition}:cloudwatch:${AWS::Region}:${AWS::AccountId}:alarm:${AWS::StackName}-c*"
              - Effect: Allow
                Action: [sqs:SendMessage]
                Resource:
                  - !GetAtt ReplayQueue.Arn
                  - !GetAtt RedriveQueue.Arn
              # CloudWatch has no metric among its resources that a policy could name.
              - {Effect: Allow, Action: ["cloudwatch:GetMetricStatistics"], Resource: "*"}
              # The queue of a push consumer feeds the function push, and no other. A list and a new mapping have no resource to name.
              - {Effect: Allow, Action: ["lambda:ListEventSourceMappings", "lambda:GetAccountSettings"], Resource: "*"}
              - Effect: Allow
                Action: [lambda:GetFunctionConcurrency]
                Resource: !Sub "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${AWS::StackName}-push"
              - Effect: Allow
                Action: [lambda:CreateEventSourceMapping]
                Resource: "*"
                Condition: {ArnEquals: {"lambda:FunctionArn": !Sub "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${AWS::StackName}-push"}}
              - Effect: Allow
                Action: [lambda:UpdateEventSourceMapping, lambda:DeleteEventSourceMapping]
                Resource: !Sub "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:event-source-mapping:*"
                Condition: {ArnEquals: {"lambda:FunctionArn": !Sub "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${AWS::StackName}-push"}}

  AdminFunction:
    Type: AWS::Serverless::Function
    DependsOn: BuildCheck
    Metadata: {BuildMethod: makefile, ProjectRootDirectory: functions, ContextPath: ., WorkingDirectory: .}
    Properties:
      FunctionName: !Sub ${AWS::StackName}-admin
      Role: !GetAtt AdminRole.Arn
      MemorySize: 512
      Timeout: 27
      LoggingConfig: {LogGroup: !Ref AdminLogs}
      Environment:
        Variables:
          STORYBUS_SINGLE_SIGN_ON: !Ref SingleSignOn
          STORYBUS_READER_ACCOUNTS: !Ref ReaderAccounts
          STORYBUS_PUSH: !Ref Push
          STORYBUS_PUSH_ALLOW: !Ref PushAllow
          STACK_PARAMETERS: !GetAtt ParameterDigest.Digest
      VersionDescription: !GetAtt ParameterDigest.Digest
      AutoPublishAlias: live
      AutoPublishAliasAllProperties: true
      DeploymentPreference:
        Enabled: !FindInMap [Releases, !Ref Release, Gradual]
        Type: !Ref Release
        Role: !If [IsGradual, !GetAtt ReleaseRole.Arn, !Ref AWS::NoValue]
        Alarms: !If [IsGradual, [!Ref ReleaseAdmin, !Ref ErrorsArchive, !Ref PanicsArchive, !Ref ErrorsPush, !Ref PanicsPush], [!Ref AWS::NoValue]]

  # A job steps until its time is nearly over, then asks itself to go on.
  ReplayLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-replay
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  ReplayRole:
    Type: AWS::IAM::Role
    Properties:
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundary, !Ref AWS::NoValue]
      ManagedPolicyArns: !If [Traces, [!Sub "arn:${AWS::Partition}:iam::aws:policy/AWSXRayDaemonWriteAccess"], !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: lambda.amazonaws.com}, Action: "sts:AssumeRole"}]
      Policies:
        - PolicyName: replay
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - {Effect: Allow, Action: ["logs:CreateLogStream", "logs:PutLogEvents"], Resource: !GetAtt ReplayLogs.Arn}
              # It also erases stories, gives those of earlier releases their last snapshots, and keeps how far the archive surely is.
              - Effect: Allow
                Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:Query, dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:DeleteItem, dynamodb:ConditionCheckItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-bus"
              - Effect: Allow
                Action: [sns:Publish]
                Resource: !Sub "arn:${AWS::Partition}:sns:${AWS::Region}:${AWS::AccountId}:${AWS::StackName}-w*.fifo"
              - Effect: Allow
                Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:Query, dynamodb:PutItem, dynamodb:DeleteItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive"
              - Effect: Allow
                Action: [dynamodb:Query]
                Resource:
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-bus/index/by_list"
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive/index/by_message"
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive/index/by_story"
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive/index/by_correlation"
              - {Effect: Allow, Action: ["sqs:GetQueueAttributes"], Resource: !GetAtt ArchiveQueue.Arn}
              # CloudWatch has no metric among its resources that a policy could name.
              - {Effect: Allow, Action: ["cloudwatch:GetMetricStatistics"], Resource: "*"}
              - Effect: Allow
                Action: [sqs:SendMessage]
                Resource:
                  - !Sub "arn:${AWS::Partition}:sqs:${AWS::Region}:${AWS::AccountId}:${AWS::StackName}-c*.fifo"
                  - !GetAtt ReplayQueue.Arn
                  # Blank takedowns are archived without a topic.
                  - !GetAtt ArchiveQueue.Arn
              - {Effect: Allow, Action: ["sqs:ReceiveMessage", "sqs:DeleteMessage", "sqs:GetQueueAttributes"], Resource: !GetAtt ReplayQueue.Arn}

  ReplayFunction:
    Type: AWS::Serverless::Function
    DependsOn: BuildCheck
    Metadata: {BuildMethod: makefile, ProjectRootDirectory: functions, ContextPath: ., WorkingDirectory: .}
    Properties:
      FunctionName: !Sub ${AWS::StackName}-replay
      Role: !GetAtt ReplayRole.Arn
      MemorySize: 512
      Timeout: 60
      LoggingConfig: {LogGroup: !Ref ReplayLogs}
      RecursiveLoop: Allow # a job sends itself its next message, more often than the 16 times that Lambda allows
      Events:
        Queue:
          Type: SQS
          Properties:
            Queue: !GetAtt ReplayQueue.Arn
            BatchSize: 1
            FunctionResponseTypes: [ReportBatchItemFailures]
            ScalingConfig: {MaximumConcurrency: 20}

  RedriveLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-redrive
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  RedriveRole:
    Type: AWS::IAM::Role
    Properties:
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundary, !Ref AWS::NoValue]
      ManagedPolicyArns: !If [Traces, [!Sub "arn:${AWS::Partition}:iam::aws:policy/AWSXRayDaemonWriteAccess"], !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: lambda.amazonaws.com}, Action: "sts:AssumeRole"}]
      Policies:
        - PolicyName: redrive
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - {Effect: Allow, Action: ["logs:CreateLogStream", "logs:PutLogEvents"], Resource: !GetAtt RedriveLogs.Arn}
              - Effect: Allow
                Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:Query, dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:DeleteItem, dynamodb:ConditionCheckItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-bus"
              # A redrive ends with the newest snapshots. Like a replay, it first waits until the archive surely has them.
              - Effect: Allow
                Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:Query, dynamodb:PutItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive"
              - Effect: Allow
                Action: [dynamodb:Query]
                Resource:
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-bus/index/by_list"
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive/index/by_message"
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive/index/by_story"
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive/index/by_correlation"
              - {Effect: Allow, Action: ["sqs:GetQueueAttributes"], Resource: !GetAtt ArchiveQueue.Arn}
              - {Effect: Allow, Action: ["cloudwatch:GetMetricStatistics"], Resource: "*"}
              - Effect: Allow
                Action: [sqs:SendMessage]
                Resource:
                  - !Sub "arn:${AWS::Partition}:sqs:${AWS::Region}:${AWS::AccountId}:${AWS::StackName}-c*.fifo"
                  - !GetAtt RedriveQueue.Arn
                  # Blank takedowns are archived without a topic.
                  - !GetAtt ArchiveQueue.Arn
              - {Effect: Allow, Action: ["sqs:ReceiveMessage", "sqs:DeleteMessage", "sqs:GetQueueAttributes"], Resource: !GetAtt RedriveQueue.Arn}

  RedriveFunction:
    Type: AWS::Serverless::Function
    DependsOn: BuildCheck
    Metadata: {BuildMethod: makefile, ProjectRootDirectory: functions, ContextPath: ., WorkingDirectory: .}
    Properties:
      FunctionName: !Sub ${AWS::StackName}-redrive
      Role: !GetAtt RedriveRole.Arn
      MemorySize: 512
      Timeout: 60
      LoggingConfig: {LogGroup: !Ref RedriveLogs}
      RecursiveLoop: Allow # a job sends itself its next message, more often than the 16 times that Lambda allows
      Events:
        Queue:
          Type: SQS
          Properties:
            Queue: !GetAtt RedriveQueue.Arn
            BatchSize: 1
            FunctionResponseTypes: [ReportBatchItemFailures]
            ScalingConfig: {MaximumConcurrency: 20}

  ArchiveLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-archive
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  ArchiveRole:
    Type: AWS::IAM::Role
    Properties:
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundary, !Ref AWS::NoValue]
      ManagedPolicyArns: !If [Traces, [!Sub "arn:${AWS::Partition}:iam::aws:policy/AWSXRayDaemonWriteAccess"], !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: lambda.amazonaws.com}, Action: "sts:AssumeRole"}]
      Policies:
        - PolicyName: archive
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - {Effect: Allow, Action: ["logs:CreateLogStream", "logs:PutLogEvents"], Resource: !GetAtt ArchiveLogs.Arn}
              # How long a workspace keeps a story's last snapshot, and which consumers need copies of a message.
              - Effect: Allow
                Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:Query]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-bus"
              - Effect: Allow
                Action: [dynamodb:GetItem, dynamodb:Query, dynamodb:PutItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive"
              # Those copies, while SNS may not apply a new filter yet.
              - Effect: Allow
                Action: [sqs:SendMessage]
                Resource: !Sub "arn:${AWS::Partition}:sqs:${AWS::Region}:${AWS::AccountId}:${AWS::StackName}-c*.fifo"
              - {Effect: Allow, Action: ["sqs:ReceiveMessage", "sqs:DeleteMessage", "sqs:GetQueueAttributes"], Resource: !GetAtt ArchiveQueue.Arn}

  ArchiveFunction:
    Type: AWS::Serverless::Function
    DependsOn: BuildCheck
    Metadata: {BuildMethod: makefile, ProjectRootDirectory: functions, ContextPath: ., WorkingDirectory: .}
    Properties:
      FunctionName: !Sub ${AWS::StackName}-archive
      Role: !GetAtt ArchiveRole.Arn
      MemorySize: 512
      LoggingConfig: {LogGroup: !Ref ArchiveLogs}
      Events:
        Queue:
          Type: SQS
          Properties:
            Queue: !GetAtt ArchiveQueue.Arn
            BatchSize: 10
            FunctionResponseTypes: [ReportBatchItemFailures]
            ScalingConfig: {MaximumConcurrency: 50}

  DeadLettersLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-dead-letters
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  DeadLettersRole:
    Type: AWS::IAM::Role
    Properties:
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundary, !Ref AWS::NoValue]
      ManagedPolicyArns: !If [Traces, [!Sub "arn:${AWS::Partition}:iam::aws:policy/AWSXRayDaemonWriteAccess"], !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: lambda.amazonaws.com}, Action: "sts:AssumeRole"}]
      Policies:
        - PolicyName: dead-letters
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - {Effect: Allow, Action: ["logs:CreateLogStream", "logs:PutLogEvents"], Resource: !GetAtt DeadLettersLogs.Arn}
              - Effect: Allow
                Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:Query, dynamodb:PutItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-bus"
              - {Effect: Allow, Action: ["sqs:ReceiveMessage", "sqs:DeleteMessage", "sqs:GetQueueAttributes"], Resource: !GetAtt DeadLetters.Arn}

  DeadLettersFunction:
    Type: AWS::Serverless::Function
    DependsOn: BuildCheck
    Metadata: {BuildMethod: makefile, ProjectRootDirectory: functions, ContextPath: ., WorkingDirectory: .}
    Properties:
      FunctionName: !Sub ${AWS::StackName}-dead-letters
      Role: !GetAtt DeadLettersRole.Arn
      LoggingConfig: {LogGroup: !Ref DeadLettersLogs}
      Events:
        Queue:
          Type: SQS
          Properties:
            Queue: !GetAtt DeadLetters.Arn
            BatchSize: 10
            FunctionResponseTypes: [ReportBatchItemFailures]
            ScalingConfig: {MaximumConcurrency: 10}

  # Refusals are log lines of the functions that publish. The filters below bring them here, so a publish pays nothing for them.
  ActivityLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-activity
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  ActivityRole:
    Type: AWS::IAM::Role
    Properties:
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundary, !Ref AWS::NoValue]
      ManagedPolicyArns: !If [Traces, [!Sub "arn:${AWS::Partition}:iam::aws:policy/AWSXRayDaemonWriteAccess"], !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: lambda.amazonaws.com}, Action: "sts:AssumeRole"}]
      Policies:
        - PolicyName: activity
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - {Effect: Allow, Action: ["logs:CreateLogStream", "logs:PutLogEvents"], Resource: !GetAtt ActivityLogs.Arn}
              - Effect: Allow
                Action: [dynamodb:BatchWriteItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-bus"

  ActivityFunction:
    Type: AWS::Serverless::Function
    DependsOn: BuildCheck
    Metadata: {BuildMethod: makefile, ProjectRootDirectory: functions, ContextPath: ., WorkingDirectory: .}
    Properties:
      FunctionName: !Sub ${AWS::StackName}-activity
      Role: !GetAtt ActivityRole.Arn
      LoggingConfig: {LogGroup: !Ref ActivityLogs}

  RefusedLines:
    Type: AWS::Logs::SubscriptionFilter
    DependsOn: RefusedLinesMayInvoke
    Properties:
      LogGroupName: !Ref PublishLogs
      FilterPattern: '"storybus::refused"'
      DestinationArn: !GetAtt ActivityFunction.Arn

  RefusedLinesMayInvoke:
    Type: AWS::Lambda::Permission
    Properties:
      FunctionName: !Ref ActivityFunction
      Action: lambda:InvokeFunction
      Principal: logs.amazonaws.com
      SourceAccount: !Ref AWS::AccountId
      SourceArn: !GetAtt PublishLogs.Arn

  # The web console publishes from the admin function.
  AdminRefusedLines:
    Type: AWS::Logs::SubscriptionFilter
    DependsOn: AdminRefusedLinesMayInvoke
    Properties:
      LogGroupName: !Ref AdminLogs
      FilterPattern: '"storybus::refused"'
      DestinationArn: !GetAtt ActivityFunction.Arn

  AdminRefusedLinesMayInvoke:
    Type: AWS::Lambda::Permission
    Properties:
      FunctionName: !Ref ActivityFunction
      Action: lambda:InvokeFunction
      Principal: logs.amazonaws.com
      SourceAccount: !Ref AWS::AccountId
      SourceArn: !GetAtt AdminLogs.Arn

  # Makes the first signing key with the stack, looks after what was left half made, and removes the queues and topics that the bus
  # has made when the stack goes.
  SetupLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/lambda/${AWS::StackName}-setup
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  SetupRole:
    Type: AWS::IAM::Role
    Properties:
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundary, !Ref AWS::NoValue]
      ManagedPolicyArns: !If [Traces, [!Sub "arn:${AWS::Partition}:iam::aws:policy/AWSXRayDaemonWriteAccess"], !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement: [{Effect: Allow, Principal: {Service: lambda.amazonaws.com}, Action: "sts:AssumeRole"}]
      Policies:
        - PolicyName: setup
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - {Effect: Allow, Action: ["logs:CreateLogStream", "logs:PutLogEvents"], Resource: !GetAtt SetupLogs.Arn}
              # Last snapshots, deleted workspaces, and how far the archive surely is.
              - Effect: Allow
                Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:Query, dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:DeleteItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive"
              - Effect: Allow
                Action: [dynamodb:Query]
                Resource:
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-bus/index/by_list"
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive/index/by_message"
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive/index/by_story"
                  - !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-archive/index/by_correlation"
              - Effect: Allow
                Action: [dynamodb:GetItem, dynamodb:BatchGetItem, dynamodb:Query, dynamodb:PutItem, dynamodb:DeleteItem]
                Resource: !Sub "arn:${AWS::Partition}:dynamodb:${AWS::Region}:${AWS::AccountId}:table/${AWS::StackName}-bus"
              - {Effect: Allow, Action: ["sns:Publish"], Resource: !Ref WatchdogTopic}
              - {Effect: Allow, Action: ["sqs:GetQueueAttributes"], Resource: !GetAtt ArchiveQueue.Arn}
              - {Effect: Allow, Action: ["secretsmanager:GetSecretValue", "secretsmanager:PutSecretValue", "secretsmanager:DescribeSecret"], Resource: !Ref SigningKeys}
              - Effect: Allow
                Action: [sqs:CreateQueue, sqs:DeleteQueue, sqs:SetQueueAttributes, sqs:GetQueueAttributes, sqs:TagQueue, sqs:UntagQueue, sqs:ListQueueTags]
                Resource: !Sub "arn:${AWS::Partition}:sqs:${AWS::Region}:${AWS::AccountId}:${AWS::StackName}-c*.fifo"
              - Effect: Allow
                Action: [sns:CreateTopic, sns:DeleteTopic, sns:SetTopicAttributes, sns:Subscribe, sns:ListSubscriptionsByTopic, sns:TagResource, sns:UntagResource, sns:ListTagsForResource]
                Resource: !Sub "arn:${AWS::Partition}:sns:${AWS::Region}:${AWS::AccountId}:${AWS::StackName}-w*.fifo"
              # AWS documents the topic as their resource, and their requests name the subscription.
              - Effect: Allow
                Action: [sns:SetSubscriptionAttributes, sns:Unsubscribe]
                Resource:
                  - !Sub "arn:${AWS::Partition}:sns:${AWS::Region}:${AWS::AccountId}:${AWS::StackName}-w*.fifo"
                  - !Sub "arn:${AWS::Partition}:sns:${AWS::Region}:${AWS::AccountId}:${AWS::StackName}-w*.fifo:*"
              # None of them can be narrowed: CloudWatch has no metric, and a list no topic, queue or alarm for a policy to name.
              - {Effect: Allow, Action: ["sns:ListTopics", "sqs:ListQueues", "cloudwatch:GetMetricStatistics", "cloudwatch:DescribeAlarms"], Resource: "*"}
              - Effect: Allow
                Action: [cloudwatch:PutMetricAlarm, cloudwatch:DeleteAlarms, cloudwatch:TagResource, cloudwatch:UntagResource]
                Resource: !Sub "arn:${AWS::Partition}:cloudwatch:${AWS::Region}:${AWS::AccountId}:alarm:${AWS::StackName}-c*"
              - Effect: Allow
                Action: [sqs:SendMessage]
                Resource:
                  - !GetAtt ReplayQueue.Arn
                  - !GetAtt RedriveQueue.Arn
              # The queue of a push consumer feeds the function push, and no other. A list and a new mapping have no resource to name.
              - {Effect: Allow, Action: ["lambda:ListEventSourceMappings", "lambda:GetAccountSettings"], Resource: "*"}
              - Effect: Allow
                Action: [lambda:GetFunctionConcurrency]
                Resource: !Sub "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${AWS::StackName}-push"
              - Effect: Allow
                Action: [lambda:CreateEventSourceMapping]
                Resource: "*"
                Condition: {ArnEquals: {"lambda:FunctionArn": !Sub "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${AWS::StackName}-push"}}
              - Effect: Allow
                Action: [lambda:UpdateEventSourceMapping, lambda:DeleteEventSourceMapping]
                Resource: !Sub "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:event-source-mapping:*"
                Condition: {ArnEquals: {"lambda:FunctionArn": !Sub "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${AWS::StackName}-push"}}

  SetupFunction:
    Type: AWS::Serverless::Function
    Metadata: {BuildMethod: makefile, ProjectRootDirectory: functions, ContextPath: ., WorkingDirectory: .}
    Properties:
      FunctionName: !Sub ${AWS::StackName}-setup
      Role: !GetAtt SetupRole.Arn
      Timeout: 300
      LoggingConfig: {LogGroup: !Ref SetupLogs}
      Environment:
        Variables:
          STORYBUS_STACK_ID: !Ref AWS::StackId
          STORYBUS_PUSH: !Ref Push
          STORYBUS_PUSH_ALLOW: !Ref PushAllow
      AutoPublishAlias: live
      AutoPublishAliasAllProperties: true

  # Only setup writes keys, and only admin writes workspaces and clients (crates/aws/src/dynamodb/keys.rs).
  ProtectKeys:
    Type: AWS::IAM::Policy
    Properties:
      PolicyName: protect-keys
      Roles: [!Ref PublishRole, !Ref PullRole, !Ref PushRole, !Ref TokenRole, !Ref ReplayRole, !Ref RedriveRole, !Ref DeadLettersRole,
        !Ref ActivityRole, !Ref AdminRole]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Deny
            Action: [dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:DeleteItem, dynamodb:BatchWriteItem]
            Resource: "*"
            Condition:
              ForAnyValue:StringLike: {"dynamodb:LeadingKeys": [KEYS, SEAL]}

  ProtectClients:
    Type: AWS::IAM::Policy
    Properties:
      PolicyName: protect-clients
      Roles: [!Ref PublishRole, !Ref PullRole, !Ref PushRole, !Ref TokenRole, !Ref ReplayRole, !Ref RedriveRole, !Ref DeadLettersRole,
        !Ref ActivityRole, !Ref SetupRole]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Deny
            Action: [dynamodb:PutItem, dynamodb:UpdateItem, dynamodb:DeleteItem, dynamodb:BatchWriteItem]
            Resource: "*"
            Condition:
              ForAnyValue:StringLike: {"dynamodb:LeadingKeys": ["CONN*", "ROLE#*", "SYSTEM#*", OPERATORS, "WORKSPACES*"]}

  # The services use the operator's key in the name of their callers.
  KeyUse:
    Type: AWS::IAM::Policy
    Condition: HasKey
    Properties:
      PolicyName: key
      Roles: [!Ref PublishRole, !Ref PullRole, !Ref PushRole, !Ref TokenRole, !Ref AdminRole, !Ref ReplayRole, !Ref RedriveRole,
        !Ref ArchiveRole, !Ref DeadLettersRole, !Ref ActivityRole, !Ref SetupRole]
      PolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Action: [kms:Decrypt, kms:GenerateDataKey]
            Resource: !Ref KmsKeyArn
            Condition:
              StringEquals:
                kms:ViaService:
                  - !Sub dynamodb.${AWS::Region}.amazonaws.com
                  - !Sub logs.${AWS::Region}.amazonaws.com
                  - !Sub secretsmanager.${AWS::Region}.amazonaws.com
                  - !Sub sns.${AWS::Region}.amazonaws.com
                  - !Sub sqs.${AWS::Region}.amazonaws.com

  # SAM publishes a version only when the text of a function changes, so an alias would keep the old value of a parameter.
  # A new description makes CloudFormation replace the version, and the variable STACK_PARAMETERS, which no code reads, keeps
  # Lambda from refusing it as unchanged. A description has 256 characters, so setup answers with a digest of the values.
  # That also shows that it starts with them. Retained for the same reason as Start.
  ParameterDigest:
    Type: Custom::Start
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      ServiceToken: !GetAtt SetupFunction.Arn
      ServiceTimeout: 60
      Parameters: !Sub >-
        ${Architecture} ${Tracing} ${ArchiveDays} ${ArchiveSettleSeconds} ${GrantsSeconds}
        ${BaseUrl} ${DomainName} ${AlarmTopicArn} ${AlarmEmail} ${KmsKeyArn} ${EndpointUrl}
        ${SingleSignOn} ${Push} ${PushAllow} ${ReaderAccounts} ${PublishConcurrency} ${PullConcurrency}
      After: !If [HasKey, [!Ref KeyUse], !Ref AWS::NoValue]

  # Calls each new version of setup before any other function changes. A build for the wrong architecture cannot answer, so the
  # update rolls back while the bus still runs the old code. Retained for the same reason as Start.
  BuildCheck:
    Type: Custom::Start
    DependsOn: ParameterDigest
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    Properties:
      ServiceToken: !Ref SetupFunction.Alias
      ServiceTimeout: 60
      Version: !GetAtt SetupFunction.Version.Version

  # The tables wait for this resource, which waits for everything that may fail. It is never asked to delete anything:
  # after a return to release 0.1, the older function would take that for the end of the stack, and remove every queue.
  Start:
    Type: Custom::Start
    DeletionPolicy: Retain
    UpdateReplacePolicy: Retain
    DependsOn: [SigningKeys, SetupRole, PushFunction, ReplayFunction, RedriveFunction, ArchiveFunction, DeadLettersFunction, RefusedLines,
      ArchiveUndeliveredPolicy, SweepRole, Stage, DefaultRoute,
      TokenRoute, KeysRoute, ConsumerRoute, AdminRoute, ConsoleRoute, ConsoleSessionRoute, ConsoleSsoRoute, IamRoute, IamTokenRoute,
      ProducerActivityRoute, ProtectKeys, ProtectClients, SnapshotRoute, AdminRefusedLines, JobsStuck, Dashboard,
      PublishRoute, PublishByTokenRoute, BatchRoute, BatchByTokenRoute, ThrottledRequests, ThrottledVendorRequests]
    Properties:
      ServiceToken: !GetAtt SetupFunction.Arn
      ServiceTimeout: 60
      After: !If [HasDomain, [!Ref DomainMapping], !Ref AWS::NoValue] # DependsOn cannot name what may not exist

  # Created last and removed first: while it works, everything that it needs exists.
  Setup:
    Type: Custom::Setup
    DependsOn: Start
    Properties:
      ServiceToken: !GetAtt SetupFunction.Arn
      ServiceTimeout: 330
      After: !If [CreatesTables, [!Ref BusTable, !Ref ArchiveTable], !Ref AWS::NoValue]
      Prefix: !Ref AWS::StackName
      BaseUrl: !If [HasBaseUrl, !Ref BaseUrl, !If [HasDomain, !Sub "https://${DomainName}/v1/", !Sub "https://${Api}.execute-api.${AWS::Region}.${AWS::URLSuffix}/v1/"]]

  # --- Gradual releases (docs/releases.md) ---
  # CodeDeploy moves the aliases with this role. The role that SAM would create has no permissions boundary.
  ReleaseRole:
    Type: AWS::IAM::Role
    Condition: IsGradual
    Properties:
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundary, !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - {Effect: Allow, Principal: {Service: codedeploy.amazonaws.com}, Action: "sts:AssumeRole"}
      Policies:
        - PolicyName: release
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: [lambda:GetAlias, lambda:UpdateAlias, lambda:GetProvisionedConcurrencyConfig]
                Resource:
                  - !Sub "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${AWS::StackName}-publish"
                  - !Sub "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${AWS::StackName}-publish:*"
                  - !Sub "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${AWS::StackName}-pull"
                  - !Sub "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${AWS::StackName}-pull:*"
                  - !Sub "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${AWS::StackName}-token"
                  - !Sub "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${AWS::StackName}-token:*"
                  - !Sub "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${AWS::StackName}-admin"
                  - !Sub "arn:${AWS::Partition}:lambda:${AWS::Region}:${AWS::AccountId}:function:${AWS::StackName}-admin:*"
              - {Effect: Allow, Action: ["cloudwatch:DescribeAlarms"], Resource: "*"}

  # Each judges the new version alone. A 503 is no error here: the bus uses it to ask for a retry.
  ReleasePublish:
    Type: AWS::CloudWatch::Alarm
    Condition: IsGradual
    Properties:
      AlarmName: !Sub ${AWS::StackName}-release-publish
      AlarmDescription: The newest version crashed, timed out or answered 500 in more than 1% of its calls in five minutes. Its log says why.
      Metrics:
        - {Id: rate, Expression: "(FILL(crashes, 0) + FILL(errors, 0)) / calls"}
        - Id: calls
          ReturnData: false
          MetricStat: {Stat: Sum, Period: 300, Metric: {Namespace: AWS/Lambda, MetricName: Invocations, Dimensions: [
            {Name: FunctionName, Value: !Sub "${AWS::StackName}-publish"}, {Name: Resource, Value: !Sub "${AWS::StackName}-publish:live"},
            {Name: ExecutedVersion, Value: !GetAtt PublishFunction.Version.Version}]}}
        - Id: crashes
          ReturnData: false
          MetricStat: {Stat: Sum, Period: 300, Metric: {Namespace: AWS/Lambda, MetricName: Errors, Dimensions: [
            {Name: FunctionName, Value: !Sub "${AWS::StackName}-publish"}, {Name: Resource, Value: !Sub "${AWS::StackName}-publish:live"},
            {Name: ExecutedVersion, Value: !GetAtt PublishFunction.Version.Version}]}}
        - Id: errors
          ReturnData: false
          MetricStat: {Stat: Sum, Period: 300, Metric: {Namespace: StoryBus, MetricName: InternalErrors, Dimensions: [
            {Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: publish},
            {Name: Version, Value: !GetAtt PublishFunction.Version.Version}]}}
      EvaluationPeriods: 1
      Threshold: 0.01
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching

  ReleasePull:
    Type: AWS::CloudWatch::Alarm
    Condition: IsGradual
    Properties:
      AlarmName: !Sub ${AWS::StackName}-release-pull
      AlarmDescription: The newest version crashed, timed out or answered 500 in more than 1% of its calls in five minutes. Its log says why.
      Metrics:
        - {Id: rate, Expression: "(FILL(crashes, 0) + FILL(errors, 0)) / calls"}
        - Id: calls
          ReturnData: false
          MetricStat: {Stat: Sum, Period: 300, Metric: {Namespace: AWS/Lambda, MetricName: Invocations, Dimensions: [
            {Name: FunctionName, Value: !Sub "${AWS::StackName}-pull"}, {Name: Resource, Value: !Sub "${AWS::StackName}-pull:live"},
            {Name: ExecutedVersion, Value: !GetAtt PullFunction.Version.Version}]}}
        - Id: crashes
          ReturnData: false
          MetricStat: {Stat: Sum, Period: 300, Metric: {Namespace: AWS/Lambda, MetricName: Errors, Dimensions: [
            {Name: FunctionName, Value: !Sub "${AWS::StackName}-pull"}, {Name: Resource, Value: !Sub "${AWS::StackName}-pull:live"},
            {Name: ExecutedVersion, Value: !GetAtt PullFunction.Version.Version}]}}
        - Id: errors
          ReturnData: false
          MetricStat: {Stat: Sum, Period: 300, Metric: {Namespace: StoryBus, MetricName: InternalErrors, Dimensions: [
            {Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: pull},
            {Name: Version, Value: !GetAtt PullFunction.Version.Version}]}}
      EvaluationPeriods: 1
      Threshold: 0.01
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching

  ReleaseToken:
    Type: AWS::CloudWatch::Alarm
    Condition: IsGradual
    Properties:
      AlarmName: !Sub ${AWS::StackName}-release-token
      AlarmDescription: The newest version crashed, timed out or answered 500 in more than 1% of its calls in five minutes. Its log says why.
      Metrics:
        - {Id: rate, Expression: "(FILL(crashes, 0) + FILL(errors, 0)) / calls"}
        - Id: calls
          ReturnData: false
          MetricStat: {Stat: Sum, Period: 300, Metric: {Namespace: AWS/Lambda, MetricName: Invocations, Dimensions: [
            {Name: FunctionName, Value: !Sub "${AWS::StackName}-token"}, {Name: Resource, Value: !Sub "${AWS::StackName}-token:live"},
            {Name: ExecutedVersion, Value: !GetAtt TokenFunction.Version.Version}]}}
        - Id: crashes
          ReturnData: false
          MetricStat: {Stat: Sum, Period: 300, Metric: {Namespace: AWS/Lambda, MetricName: Errors, Dimensions: [
            {Name: FunctionName, Value: !Sub "${AWS::StackName}-token"}, {Name: Resource, Value: !Sub "${AWS::StackName}-token:live"},
            {Name: ExecutedVersion, Value: !GetAtt TokenFunction.Version.Version}]}}
        - Id: errors
          ReturnData: false
          MetricStat: {Stat: Sum, Period: 300, Metric: {Namespace: StoryBus, MetricName: InternalErrors, Dimensions: [
            {Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: token},
            {Name: Version, Value: !GetAtt TokenFunction.Version.Version}]}}
      EvaluationPeriods: 1
      Threshold: 0.01
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching

  ReleaseAdmin:
    Type: AWS::CloudWatch::Alarm
    Condition: IsGradual
    Properties:
      AlarmName: !Sub ${AWS::StackName}-release-admin
      AlarmDescription: The newest version crashed, timed out or answered 500 in more than 1% of its calls in five minutes. Its log says why.
      Metrics:
        - {Id: rate, Expression: "(FILL(crashes, 0) + FILL(errors, 0)) / calls"}
        - Id: calls
          ReturnData: false
          MetricStat: {Stat: Sum, Period: 300, Metric: {Namespace: AWS/Lambda, MetricName: Invocations, Dimensions: [
            {Name: FunctionName, Value: !Sub "${AWS::StackName}-admin"}, {Name: Resource, Value: !Sub "${AWS::StackName}-admin:live"},
            {Name: ExecutedVersion, Value: !GetAtt AdminFunction.Version.Version}]}}
        - Id: crashes
          ReturnData: false
          MetricStat: {Stat: Sum, Period: 300, Metric: {Namespace: AWS/Lambda, MetricName: Errors, Dimensions: [
            {Name: FunctionName, Value: !Sub "${AWS::StackName}-admin"}, {Name: Resource, Value: !Sub "${AWS::StackName}-admin:live"},
            {Name: ExecutedVersion, Value: !GetAtt AdminFunction.Version.Version}]}}
        - Id: errors
          ReturnData: false
          MetricStat: {Stat: Sum, Period: 300, Metric: {Namespace: StoryBus, MetricName: InternalErrors, Dimensions: [
            {Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: admin},
            {Name: Version, Value: !GetAtt AdminFunction.Version.Version}]}}
      EvaluationPeriods: 1
      Threshold: 0.01
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching

  # --- HTTP API ---
  Api:
    Type: AWS::ApiGatewayV2::Api
    Properties:
      Name: !Ref AWS::StackName
      ProtocolType: HTTP
      # Its own address asks for no client certificate.
      DisableExecuteApiEndpoint: !If [HasTruststore, true, false]

  Domain:
    Type: AWS::ApiGatewayV2::DomainName
    Condition: HasDomain
    Metadata: {cfn-lint: {config: {ignore_checks: [W1030]}}} # an empty CertificateArn: a rule asks for one
    Properties:
      DomainName: !Ref DomainName
      DomainNameConfigurations:
        - {CertificateArn: !Ref CertificateArn, EndpointType: REGIONAL, SecurityPolicy: TLS_1_2}
      MutualTlsAuthentication: !If [HasTruststore, {TruststoreUri: !Ref TruststoreUri}, !Ref AWS::NoValue]

  DomainMapping:
    Type: AWS::ApiGatewayV2::ApiMapping
    Condition: HasDomain
    Properties:
      ApiId: !Ref Api
      DomainName: !Ref Domain
      Stage: !Ref Stage

  AccessLogs:
    Type: AWS::Logs::LogGroup
    Properties:
      LogGroupName: !Sub /aws/vendedlogs/${AWS::StackName}-access
      RetentionInDays: !Ref LogRetentionDays
      KmsKeyId: !If [HasKey, !Ref KmsKeyArn, !Ref AWS::NoValue]

  Stage:
    Type: AWS::ApiGatewayV2::Stage
    Properties:
      ApiId: !Ref Api
      StageName: $default
      AutoDeploy: true
      DefaultRouteSettings:
        ThrottlingRateLimit: !Ref ThrottleRate
        ThrottlingBurstLimit: !Ref ThrottleBurst
      AccessLogSettings: # no header and no query string: no token, no secret
        DestinationArn: !GetAtt AccessLogs.Arn
        Format: >-
          {"request_id":"$context.requestId","time":"$context.requestTime","source":"$context.identity.sourceIp",
          "method":"$context.httpMethod","path":"$context.path","route":"$context.routeKey","status":"$context.status",
          "bytes":"$context.responseLength","ms":"$context.responseLatency","function_ms":"$context.integrationLatency",
          "error":"$context.integrationErrorMessage","gateway_error":"$context.error.responseType","stage":"$context.stage"}

  # An HTTP API has no metric for its own 429, so this counts them in the access log. A 429 of a function has no gateway_error.
  # A filter's dimensions can only come from the log line, so the namespace names the stack.
  # A stage of deploy/stage.yaml writes vendor_stage and has its own alarm, so that its flood does not keep this one's alarm firing.
  ThrottledRequests:
    Type: AWS::Logs::MetricFilter
    Properties:
      LogGroupName: !Ref AccessLogs
      FilterPattern: '{ $.gateway_error = "THROTTLED" && $.vendor_stage NOT EXISTS }'
      MetricTransformations:
        - {MetricNamespace: !Sub "StoryBus/${AWS::StackName}", MetricName: GatewayThrottles, MetricValue: "1", Unit: Count}

  ThrottledVendorRequests:
    Type: AWS::Logs::MetricFilter
    Properties:
      LogGroupName: !Ref AccessLogs
      FilterPattern: '{ $.gateway_error = "THROTTLED" && $.vendor_stage = "*" }'
      MetricTransformations:
        - MetricNamespace: !Sub StoryBus/${AWS::StackName}
          MetricName: StageThrottles
          Dimensions: [{Key: Stage, Value: $.vendor_stage}]
          MetricValue: "1"
          Unit: Count

  # API Gateway may rename the header WWW-Authenticate of a function, so each integration sets it again (crates/lambda/src/http/answer.rs).
  PublishIntegration:
    Type: AWS::ApiGatewayV2::Integration
    DependsOn: PublishAliasMayBeCalled
    Properties:
      ApiId: !Ref Api
      IntegrationType: AWS_PROXY
      ResponseParameters: {"401": {ResponseParameters: [{Destination: "overwrite:header.www-authenticate", Source: $response.header.x-storybus-authenticate}]}}
      IntegrationUri: !Ref PublishFunction.Alias
      PayloadFormatVersion: "2.0"
      TimeoutInMillis: 20000

  # The stack's limits hold only for $default. So a closed stack lets no stage call the functions: no stage can be named $closed.
  PublishAliasMayBeCalled:
    Type: AWS::Lambda::Permission
    Properties:
      FunctionName: !Ref PublishFunction.Alias
      Action: lambda:InvokeFunction
      Principal: apigateway.amazonaws.com
      SourceArn: !If
        - IsClosed
        - !Sub arn:${AWS::Partition}:execute-api:${AWS::Region}:${AWS::AccountId}:${Api}/$closed/*
        - !Sub arn:${AWS::Partition}:execute-api:${AWS::Region}:${AWS::AccountId}:${Api}/*

  PullIntegration:
    Type: AWS::ApiGatewayV2::Integration
    DependsOn: PullAliasMayBeCalled
    Properties:
      ApiId: !Ref Api
      IntegrationType: AWS_PROXY
      ResponseParameters: {"401": {ResponseParameters: [{Destination: "overwrite:header.www-authenticate", Source: $response.header.x-storybus-authenticate}]}}
      IntegrationUri: !Ref PullFunction.Alias
      PayloadFormatVersion: "2.0"
      TimeoutInMillis: 29000

  PullAliasMayBeCalled:
    Type: AWS::Lambda::Permission
    Properties:
      FunctionName: !Ref PullFunction.Alias
      Action: lambda:InvokeFunction
      Principal: apigateway.amazonaws.com
      SourceArn: !If
        - IsClosed
        - !Sub arn:${AWS::Partition}:execute-api:${AWS::Region}:${AWS::AccountId}:${Api}/$closed/*
        - !Sub arn:${AWS::Partition}:execute-api:${AWS::Region}:${AWS::AccountId}:${Api}/*

  TokenIntegration:
    Type: AWS::ApiGatewayV2::Integration
    DependsOn: TokenAliasMayBeCalled
    Properties:
      ApiId: !Ref Api
      IntegrationType: AWS_PROXY
      ResponseParameters: {"401": {ResponseParameters: [{Destination: "overwrite:header.www-authenticate", Source: $response.header.x-storybus-authenticate}]}}
      IntegrationUri: !Ref TokenFunction.Alias
      PayloadFormatVersion: "2.0"
      TimeoutInMillis: 20000

  TokenAliasMayBeCalled:
    Type: AWS::Lambda::Permission
    Properties:
      FunctionName: !Ref TokenFunction.Alias
      Action: lambda:InvokeFunction
      Principal: apigateway.amazonaws.com
      SourceArn: !If
        - IsClosed
        - !Sub arn:${AWS::Partition}:execute-api:${AWS::Region}:${AWS::AccountId}:${Api}/$closed/*
        - !Sub arn:${AWS::Partition}:execute-api:${AWS::Region}:${AWS::AccountId}:${Api}/*

  AdminIntegration:
    Type: AWS::ApiGatewayV2::Integration
    DependsOn: AdminAliasMayBeCalled
    Properties:
      ApiId: !Ref Api
      IntegrationType: AWS_PROXY
      ResponseParameters: {"401": {ResponseParameters: [{Destination: "overwrite:header.www-authenticate", Source: $response.header.x-storybus-authenticate}]}}
      IntegrationUri: !Ref AdminFunction.Alias
      PayloadFormatVersion: "2.0"
      TimeoutInMillis: 29000

  AdminAliasMayBeCalled:
    Type: AWS::Lambda::Permission
    Properties:
      FunctionName: !Ref AdminFunction.Alias
      Action: lambda:InvokeFunction
      Principal: apigateway.amazonaws.com
      SourceArn: !If
        - IsClosed
        - !Sub arn:${AWS::Partition}:execute-api:${AWS::Region}:${AWS::AccountId}:${Api}/$closed/*
        - !Sub arn:${AWS::Partition}:execute-api:${AWS::Region}:${AWS::AccountId}:${Api}/*

  TokenRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: POST /v1/oauth/token
      Target: !Sub integrations/${TokenIntegration}

  KeysRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: GET /v1/.well-known/jwks.json
      Target: !Sub integrations/${TokenIntegration}

  ReceiveRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: GET /v1/tenants/{t}/consumers/{c}/messages
      Target: !Sub integrations/${PullIntegration}

  AckRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: POST /v1/tenants/{t}/consumers/{c}/ack
      Target: !Sub integrations/${PullIntegration}

  NackRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: POST /v1/tenants/{t}/consumers/{c}/nack
      Target: !Sub integrations/${PullIntegration}

  RejectRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: POST /v1/tenants/{t}/consumers/{c}/reject
      Target: !Sub integrations/${PullIntegration}

  # A consumer's own queue and jobs. The gateway prefers the four routes above, which must exist first.
  ConsumerRoute:
    Type: AWS::ApiGatewayV2::Route
    DependsOn: [ReceiveRoute, AckRoute, NackRoute, RejectRoute]
    Properties:
      ApiId: !Ref Api
      RouteKey: ANY /v1/tenants/{t}/consumers/{c}/{proxy+}
      Target: !Sub integrations/${AdminIntegration}

  AdminRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: ANY /v1/admin/{proxy+}
      Target: !Sub integrations/${AdminIntegration}

  # A producer's own activity comes from the archive, which the publish function cannot read.
  ProducerActivityRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: GET /v1/tenants/{t}/activity
      Target: !Sub integrations/${AdminIntegration}

  # Greedy, because the gateway decodes a slash in a story id before it routes.
  SnapshotRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: GET /v1/tenants/{t}/stories/{proxy+}
      Target: !Sub integrations/${PullIntegration}

  ConsoleRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: ANY /console/{proxy+}
      Target: !Sub integrations/${AdminIntegration}

  # Only the token function can sign a session.
  ConsoleSessionRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: ANY /console/session
      Target: !Sub integrations/${TokenIntegration}

  ConsoleSsoRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: GET /console/sso
      Target: !Sub integrations/${TokenIntegration}

  # SigV4, checked by the gateway: producers in AWS publish by their role.
  IamRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: POST /v1/tenants/{t}/iam/messages
      AuthorizationType: AWS_IAM
      Target: !Sub integrations/${PublishIntegration}

  # SigV4 too: operators get a token by their role.
  IamTokenRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: POST /v1/iam/token
      AuthorizationType: AWS_IAM
      Target: !Sub integrations/${TokenIntegration}

  # Each route has its own throttle, so unknown paths cannot use up that of publishing. These four lead to the same function as
  # $default, so no answer depends on whether they exist yet.
  PublishRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: POST /v1/tenants/{t}/messages
      Target: !Sub integrations/${PublishIntegration}

  PublishByTokenRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: POST /v1/jwt/messages
      Target: !Sub integrations/${PublishIntegration}

  # A variable stands for messages:batch, because API Gateway has refused route keys with a colon.
  BatchRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: POST /v1/tenants/{t}/{action}
      Target: !Sub integrations/${PublishIntegration}

  BatchByTokenRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: POST /v1/jwt/{action}
      Target: !Sub integrations/${PublishIntegration}

  # The documents, the state of a message, and the 404 of whatever is no route, in the format of the bus.
  DefaultRoute:
    Type: AWS::ApiGatewayV2::Route
    Properties:
      ApiId: !Ref Api
      RouteKey: $default
      Target: !Sub integrations/${PublishIntegration}

  # --- Every five minutes: jobs whose message was lost, consumers half made or half gone ---
  SweepRole:
    Type: AWS::IAM::Role
    Properties:
      PermissionsBoundary: !If [HasBoundary, !Ref PermissionsBoundary, !Ref AWS::NoValue]
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - Effect: Allow
            Principal: {Service: scheduler.amazonaws.com}
            Action: sts:AssumeRole
            Condition:
              StringEquals: {"aws:SourceAccount": !Ref "AWS::AccountId"}
      Policies:
        - PolicyName: sweep
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: lambda:InvokeFunction
                Resource: !GetAtt SetupFunction.Arn

  Sweep:
    Type: AWS::Scheduler::Schedule
    DependsOn: Setup # so it is deleted first; a sweep that still runs sees the item CLOSING (crates/aws/src/upkeep/teardown.rs)
    Properties:
      Name: !Sub ${AWS::StackName}-sweep
      ScheduleExpression: rate(5 minutes)
      FlexibleTimeWindow: {Mode: "OFF"}
      Target:
        Arn: !GetAtt SetupFunction.Arn
        RoleArn: !GetAtt SweepRole.Arn
        Input: '{"sweep":true}'
        RetryPolicy: {MaximumRetryAttempts: 0, MaximumEventAgeInSeconds: 300}

  # --- Alarms; those of a consumer are made with it ---
  AlarmTopic:
    Type: AWS::SNS::Topic
    Condition: MakesAlarmTopic
    Properties:
      # Not encrypted with a key: CloudWatch could not publish to it. It carries names and numbers, no message.
      TopicName: !Sub ${AWS::StackName}-alarms
      Subscription:
        - {Protocol: email, Endpoint: !Ref AlarmEmail}

  Stopped:
    Type: AWS::CloudWatch::Alarm
    DependsOn: Sweep
    Properties:
      AlarmName: !Sub ${AWS::StackName}-stopped
      AlarmDescription: No probe has passed SNS and SQS for 15 minutes. Finish an interrupted restore, check the KMS key, and read the log of `setup`. A new stack can fire it in its first minutes.
      Namespace: StoryBus
      MetricName: Probes
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: archive}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 3
      Threshold: 1
      ComparisonOperator: LessThanThreshold
      TreatMissingData: breaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  TopicsDropping:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-topic-drops
      AlarmDescription: SNS accepted messages and did not deliver them. The log of `setup` names the workspace. Check the KMS key and the queues' policies. If the archive has missed messages too, no replay has them. Their producers must then save those stories again, and send their events with new ids. Replay only after that. See docs/aws-recover.md#messages-have-reached-no-queue.
      Namespace: StoryBus
      MetricName: TopicsDropping
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: setup}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ErrorsPublish:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-errors-publish
      AlarmDescription: The function failed or ran out of time, and may have recorded a message without publishing it. `storybus stories list --mark interrupted --all` finds the stories of a workspace whose producers must send again. Read the function's log, then run `storybus deploy-check`. See docs/stories.md#an-interrupted-publish.
      Namespace: AWS/Lambda
      MetricName: Errors
      Dimensions: [{Name: FunctionName, Value: !Sub "${AWS::StackName}-publish"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ErrorsPull:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-errors-pull
      AlarmDescription: The function failed or ran out of time. Read its log, then run `storybus deploy-check`.
      Namespace: AWS/Lambda
      MetricName: Errors
      Dimensions: [{Name: FunctionName, Value: !Sub "${AWS::StackName}-pull"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ErrorsToken:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-errors-token
      AlarmDescription: The function failed or ran out of time. Read its log, then run `storybus deploy-check`.
      Namespace: AWS/Lambda
      MetricName: Errors
      Dimensions: [{Name: FunctionName, Value: !Sub "${AWS::StackName}-token"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ErrorsAdmin:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-errors-admin
      AlarmDescription: The function failed or ran out of time. Read its log, then run `storybus deploy-check`.
      Namespace: AWS/Lambda
      MetricName: Errors
      Dimensions: [{Name: FunctionName, Value: !Sub "${AWS::StackName}-admin"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ErrorsReplay:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-errors-replay
      AlarmDescription: The function failed or ran out of time. Read its log, then run `storybus deploy-check`.
      Namespace: AWS/Lambda
      MetricName: Errors
      Dimensions: [{Name: FunctionName, Value: !Sub "${AWS::StackName}-replay"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ErrorsRedrive:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-errors-redrive
      AlarmDescription: The function failed or ran out of time. Read its log, then run `storybus deploy-check`.
      Namespace: AWS/Lambda
      MetricName: Errors
      Dimensions: [{Name: FunctionName, Value: !Sub "${AWS::StackName}-redrive"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ErrorsPush:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-errors-push
      AlarmDescription: The function failed or ran out of time. Read its log, then run `storybus deploy-check`.
      Namespace: AWS/Lambda
      MetricName: Errors
      Dimensions: [{Name: FunctionName, Value: !Sub "${AWS::StackName}-push"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ErrorsArchive:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-errors-archive
      AlarmDescription: The function failed or ran out of time. Read its log, then run `storybus deploy-check`.
      Namespace: AWS/Lambda
      MetricName: Errors
      Dimensions: [{Name: FunctionName, Value: !Sub "${AWS::StackName}-archive"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ErrorsDeadLetters:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-errors-dead-letters
      AlarmDescription: The function failed or ran out of time. Read its log, then run `storybus deploy-check`.
      Namespace: AWS/Lambda
      MetricName: Errors
      Dimensions: [{Name: FunctionName, Value: !Sub "${AWS::StackName}-dead-letters"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ErrorsActivity:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-errors-activity
      AlarmDescription: The function failed or ran out of time. Read its log, then run `storybus deploy-check`.
      Namespace: AWS/Lambda
      MetricName: Errors
      Dimensions: [{Name: FunctionName, Value: !Sub "${AWS::StackName}-activity"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ErrorsSetup:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-errors-setup
      AlarmDescription: The function failed or ran out of time. Read its log, then run `storybus deploy-check`.
      Namespace: AWS/Lambda
      MetricName: Errors
      Dimensions: [{Name: FunctionName, Value: !Sub "${AWS::StackName}-setup"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ThrottlesPublish:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-throttles-publish
      AlarmDescription: Lambda had no free instance, so clients got 503. Raise the account's concurrency, or the function's reservation.
      Namespace: AWS/Lambda
      MetricName: Throttles
      Dimensions: [{Name: FunctionName, Value: !Sub "${AWS::StackName}-publish"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ThrottlesPull:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-throttles-pull
      AlarmDescription: Lambda had no free instance, so clients got 503. Raise the account's concurrency, or the function's reservation.
      Namespace: AWS/Lambda
      MetricName: Throttles
      Dimensions: [{Name: FunctionName, Value: !Sub "${AWS::StackName}-pull"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ThrottlesPush:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-throttles-push
      AlarmDescription: Lambda had no free instance, so pushes come 90 seconds later. Find slow endpoints with `storybus status`, or raise the account's concurrency, and `PushConcurrency` if it is set.
      Namespace: AWS/Lambda
      MetricName: Throttles
      Dimensions: [{Name: FunctionName, Value: !Sub "${AWS::StackName}-push"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ThrottlesToken:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-throttles-token
      AlarmDescription: Lambda had no free instance, so clients got 503. Raise the account's concurrency, or the function's reservation.
      Namespace: AWS/Lambda
      MetricName: Throttles
      Dimensions: [{Name: FunctionName, Value: !Sub "${AWS::StackName}-token"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ThrottlesAdmin:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-throttles-admin
      AlarmDescription: Lambda had no free instance, so clients got 503. Raise the account's concurrency, or the function's reservation.
      Namespace: AWS/Lambda
      MetricName: Throttles
      Dimensions: [{Name: FunctionName, Value: !Sub "${AWS::StackName}-admin"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  GatewayThrottles:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-gateway-throttles
      AlarmDescription: API Gateway answered 429, because all clients of the usual address together passed the limit of a route. The dashboard names the stage, and the busiest addresses and clients. See docs/aws-operate.md#the-gateway-throttles-requests.
      Namespace: !Sub StoryBus/${AWS::StackName}
      MetricName: GatewayThrottles
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  WaitingArchive:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-waiting-archive
      AlarmDescription: A message has waited ten minutes in this internal queue. Read its function's log. Nothing is lost, because the function tries again.
      Namespace: AWS/SQS
      MetricName: ApproximateAgeOfOldestMessage
      Dimensions: [{Name: QueueName, Value: !Sub "${AWS::StackName}-archive.fifo"}]
      Statistic: Maximum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 600
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  WaitingDeadLetters:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-waiting-dead-letters
      AlarmDescription: A message has waited ten minutes in this internal queue. Read its function's log. Nothing is lost, because the function tries again.
      Namespace: AWS/SQS
      MetricName: ApproximateAgeOfOldestMessage
      Dimensions: [{Name: QueueName, Value: !Sub "${AWS::StackName}-dead-letters.fifo"}]
      Statistic: Maximum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 600
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  WaitingReplay:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-waiting-replay
      AlarmDescription: A message has waited ten minutes in this internal queue. Read its function's log. Nothing is lost, because the function tries again.
      Namespace: AWS/SQS
      MetricName: ApproximateAgeOfOldestMessage
      Dimensions: [{Name: QueueName, Value: !Sub "${AWS::StackName}-replay.fifo"}]
      Statistic: Maximum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 600
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  WaitingRedrive:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-waiting-redrive
      AlarmDescription: A message has waited ten minutes in this internal queue. Read its function's log. Nothing is lost, because the function tries again.
      Namespace: AWS/SQS
      MetricName: ApproximateAgeOfOldestMessage
      Dimensions: [{Name: QueueName, Value: !Sub "${AWS::StackName}-redrive.fifo"}]
      Statistic: Maximum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 600
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  SetAsideArchiveFailed:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-set-aside-archive-failed
      AlarmDescription: Published messages are missing from the archive, and are in the queue that this alarm watches. Correct the cause, and send them to the archive before any replay. See docs/aws-recover.md#the-archive-has-missed-messages.
      Namespace: AWS/SQS
      MetricName: ApproximateNumberOfMessagesVisible
      Dimensions: [{Name: QueueName, Value: !Sub "${AWS::StackName}-archive-failed.fifo"}]
      Statistic: Maximum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  SetAsideArchiveUndelivered:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-set-aside-archive-undelivered
      AlarmDescription: Published messages are missing from the archive, and are in the queue that this alarm watches. Correct the cause, and send them to the archive before any replay. See docs/aws-recover.md#the-archive-has-missed-messages.
      Namespace: AWS/SQS
      MetricName: ApproximateNumberOfMessagesVisible
      Dimensions: [{Name: QueueName, Value: !Sub "${AWS::StackName}-archive-undelivered.fifo"}]
      Statistic: Maximum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  SetAsideDeadLettersFailed:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-set-aside-dead-letters-failed
      AlarmDescription: Dead letters could not be stored, and are in `STACK-dead-letters-failed.fifo`. Use no move task, because the bus would discard them. Save them to a file, find their consumers, and replay them by their ids. See docs/aws-recover.md#dead-letters-were-not-stored.
      Namespace: AWS/SQS
      MetricName: ApproximateNumberOfMessagesVisible
      Dimensions: [{Name: QueueName, Value: !Sub "${AWS::StackName}-dead-letters-failed.fifo"}]
      Statistic: Maximum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  SetAsideReplayFailed:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-set-aside-replay-failed
      AlarmDescription: A job's step failed many times. Read that function's log and correct the cause. The sweep continues the job, so you only need to empty the queue that this alarm watches. See docs/aws-recover.md#a-job-was-set-aside.
      Namespace: AWS/SQS
      MetricName: ApproximateNumberOfMessagesVisible
      Dimensions: [{Name: QueueName, Value: !Sub "${AWS::StackName}-replay-failed.fifo"}]
      Statistic: Maximum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  SetAsideRedriveFailed:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-set-aside-redrive-failed
      AlarmDescription: A job's step failed many times. Read that function's log and correct the cause. The sweep continues the job, so you only need to empty the queue that this alarm watches. See docs/aws-recover.md#a-job-was-set-aside.
      Namespace: AWS/SQS
      MetricName: ApproximateNumberOfMessagesVisible
      Dimensions: [{Name: QueueName, Value: !Sub "${AWS::StackName}-redrive-failed.fifo"}]
      Statistic: Maximum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ServerErrors:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-server-errors
      AlarmDescription: The API answered 5xx. The access log says to which requests, and the function's log why. A 503 means that a store was unavailable or throttled, or that the bus is held; a 500 a fault of the bus, a denied action or a missing table.
      Namespace: AWS/ApiGateway
      MetricName: 5xx
      Dimensions: [{Name: ApiId, Value: !Ref Api}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  # A function of a queue that panics reports its messages as failed, so it is no error of Lambda's; those of the API are 5xx answers.
  PanicsArchive:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-panics-archive
      AlarmDescription: The function panicked. Its log says where; the messages come again.
      Namespace: StoryBus
      MetricName: Panics
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: archive}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  PanicsDeadLetters:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-panics-dead-letters
      AlarmDescription: The function panicked. Its log says where; the messages come again.
      Namespace: StoryBus
      MetricName: Panics
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: dead-letters}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  PanicsReplay:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-panics-replay
      AlarmDescription: The function panicked. Its log says where; the messages come again.
      Namespace: StoryBus
      MetricName: Panics
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: replay}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  PanicsRedrive:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-panics-redrive
      AlarmDescription: The function panicked. Its log says where; the messages come again.
      Namespace: StoryBus
      MetricName: Panics
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: redrive}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  PanicsPush:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-panics-push
      AlarmDescription: The function panicked. Its log says where; the messages come again.
      Namespace: StoryBus
      MetricName: Panics
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: push}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  PublicationsRefused:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-publications-refused
      AlarmDescription: SNS refused a message, and no further call succeeded. The producer got 503, alone or as a line of a batch, and must send the message again. The log of `publish` has the topic and the reason, such as a denied action or a KMS key. A deleted topic is back within minutes.
      Namespace: StoryBus
      MetricName: PublicationsRefused
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: publish}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  RecordsLeft:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-records-left
      AlarmDescription: A request left a message in flight. Its story waits 30 seconds, and it may be unpublished. Do nothing if its producer retries, as an outbox does. `storybus stories list --mark interrupted --all` finds the stories of a workspace whose producers must send again. The log of `publish` has the `message_id` and `connection`. See docs/stories.md#an-interrupted-publish.
      Namespace: StoryBus
      MetricName: RecordsLeft
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: publish}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  MessagesDamaged:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-messages-damaged
      AlarmDescription: A stored message does not match its checksum, and was left out. Search the functions' logs for `storybus::damaged`. A restore of the archive loses all later messages, so it is the last resort. See docs/aws-recover.md#damaged-messages.
      Namespace: StoryBus
      MetricName: MessagesDamaged
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  Orphans:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-orphans
      AlarmDescription: Queues or topics belong to no consumer or workspace, as after a restore. Run `storybus orphans STACK --remove`.
      Namespace: StoryBus
      MetricName: Orphans
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: setup}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 2
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ProducersRefused:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-producer-refused
      AlarmDescription: The bus has refused at least three messages of a producer, and has accepted none in the ten minutes since the first. `storybus status` and the log of `setup` name the producer and the rule.
      Namespace: StoryBus
      MetricName: ProducersRefused
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: setup}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 2
      DatapointsToAlarm: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  TakedownsMissing:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-takedown-missing
      AlarmDescription: A consumer may still show a story that was killed or spiked. `storybus status` names both, and the next step. See docs/troubleshooting.md#a-takedown-is-missing.
      Namespace: StoryBus
      MetricName: TakedownsMissing
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: setup}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 2
      DatapointsToAlarm: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  NewTakedownsMissing:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-new-takedown-missing
      AlarmDescription: A consumer lacks a takedown of the last half hour, and `storybus status` names its story. This fires even while older ones keep takedown-missing on. See docs/troubleshooting.md#a-takedown-is-missing.
      Namespace: StoryBus
      MetricName: NewTakedownsMissing
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: setup}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 2
      DatapointsToAlarm: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  RefusedKills:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-kill-refused
      AlarmDescription: A story is still live, because the bus has refused its kill, spike or archiving. `storybus status` names it, and its producer must send the snapshot again. If the kill was a mistake, run `storybus stories dismiss-refusals`. See docs/troubleshooting.md#a-kill-was-refused.
      Namespace: StoryBus
      MetricName: RefusedKills
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: setup}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 2
      DatapointsToAlarm: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  NewRefusedKills:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-new-kill-refused
      AlarmDescription: A kill was refused in the last 15 minutes, and `storybus status` names its story. This fires even while older ones keep `kill-refused` firing.
      Namespace: StoryBus
      MetricName: NewRefusedKills
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: setup}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 2
      DatapointsToAlarm: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ConsumersWithDeadLetters:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-dead-letters
      AlarmDescription: A consumer has dead letters, which expire after 14 days. `storybus status` and the log of `setup` name it. Redrive them, and then run `storybus dead-letters delete CONSUMER --outdated`.
      Namespace: StoryBus
      MetricName: ConsumersWithDeadLetters
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: setup}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 2
      DatapointsToAlarm: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ConsumersWithNewDeadLetters:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-new-dead-letters
      AlarmDescription: A message has become a dead letter in the last ten minutes. This fires even while older ones keep `dead-letters` firing.
      Namespace: StoryBus
      MetricName: ConsumersWithNewDeadLetters
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: setup}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 2
      DatapointsToAlarm: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  ConsumersStalled:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-consumer-stalled
      AlarmDescription: A message keeps failing, a push endpoint is down or gone, or messages wait for a consumer with a long visibility timeout. `storybus status` and the log of `setup` name the consumer.
      Namespace: StoryBus
      MetricName: ConsumersStalled
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: setup}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 3
      DatapointsToAlarm: 2
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  BusHeld:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-held
      AlarmDescription: The bus is held after a restore, so it serves no producer or consumer. Repeat the changes of clients and the erasures since the backup, and then run `storybus restores resume`. See docs/aws-recover.md#the-hold.
      Namespace: StoryBus
      MetricName: Held
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: setup}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 3
      DatapointsToAlarm: 2
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  JobsStuck:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-job-stuck
      AlarmDescription: A replay or redrive made no progress for 20 minutes. `storybus jobs list` and the log of `setup` name it, and that of `replay` or `redrive` says why.
      Namespace: StoryBus
      MetricName: JobsStuck
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: setup}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  LeftHalfDone:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-left-half-done
      AlarmDescription: The bus could not finish creating or deleting something, and tries again every five minutes. The log of `setup` says what and why.
      Namespace: StoryBus
      MetricName: PendingLeft
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: setup}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  MadeAnew:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmName: !Sub ${AWS::StackName}-made-anew
      AlarmDescription: The bus replaced a topic, queue or subscription that had been deleted. The log of `setup` names it. If the archive has missed messages too, no replay has them. Their producers must then save those stories again, and send their events with new ids. Replay only after that. See docs/aws-recover.md#messages-have-reached-no-queue.
      Namespace: StoryBus
      MetricName: MadeAnew
      Dimensions: [{Name: Deployment, Value: !Ref "AWS::StackName"}, {Name: Function, Value: setup}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      Threshold: 0
      ComparisonOperator: GreaterThanThreshold
      TreatMissingData: notBreaching
      AlarmActions: !If [Notifies, [!If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]], !Ref AWS::NoValue]

  Dashboard:
    Type: AWS::CloudWatch::Dashboard
    Properties:
      DashboardName: !Sub ${AWS::StackName}-${AWS::Region} # all regions share these names
      DashboardBody: !Sub |
        {"widgets": [
          {"type": "metric", "width": 12, "properties": {"title": "Requests and refusals", "region": "${AWS::Region}", "stat": "Sum", "period": 300, "metrics": [
            ["AWS/ApiGateway", "Count", "ApiId", "${Api}"], [".", "4xx", ".", "."], [".", "5xx", ".", "."]]}},
          {"type": "metric", "width": 12, "properties": {"title": "429 of the gateway, by stage", "region": "${AWS::Region}", "stat": "Sum", "period": 300, "metrics": [
            ["StoryBus/${AWS::StackName}", "GatewayThrottles", {"label": "usual address"}],
            [{"expression": "SEARCH('{\"StoryBus/${AWS::StackName}\",Stage} MetricName=\"StageThrottles\"', 'Sum', 300)", "id": "stages"}]]}},
          {"type": "metric", "width": 12, "properties": {"title": "Latency (p50, p99)", "region": "${AWS::Region}", "period": 300, "metrics": [
            ["AWS/Lambda", "Duration", "FunctionName", "${AWS::StackName}-publish", {"stat": "p50", "label": "publish p50"}], ["...", {"stat": "p99", "label": "publish p99"}],
            [".", ".", ".", "${AWS::StackName}-token", {"stat": "p50", "label": "token p50"}], ["...", {"stat": "p99", "label": "token p99"}]]}},
          {"type": "log", "width": 12, "properties": {"title": "Busiest addresses", "region": "${AWS::Region}", "view": "table",
            "query": "SOURCE '${AccessLogs}' | stats count(*) as requests by stage, source, route, status | sort requests desc | limit 10"}},
          {"type": "log", "width": 12, "properties": {"title": "Busiest clients", "region": "${AWS::Region}", "view": "table",
            "query": "SOURCE '${PublishLogs}' | SOURCE '${PullLogs}' | SOURCE '${TokenLogs}' | SOURCE '${AdminLogs}' | filter ispresent(method) | fields coalesce(connection, tried, 'no login') as client | stats count(*) as requests by client, Route | sort requests desc | limit 10"}},
          {"type": "metric", "width": 12, "properties": {"title": "Refusals by rule", "region": "${AWS::Region}", "stat": "Sum", "period": 300, "metrics": [
            [{"expression": "SEARCH('{StoryBus,Deployment,Rule} MetricName=\"Requests\" Deployment=\"${AWS::StackName}\"', 'Sum', 300)", "id": "rules"}]]}},
          {"type": "metric", "width": 12, "properties": {"title": "Retries", "region": "${AWS::Region}", "stat": "Sum", "period": 300, "metrics": [
            ["StoryBus", "Requests", "Deployment", "${AWS::StackName}", "Route", "/jwt/messages", "Status", "200", {"id": "duplicates1", "visible": false}],
            ["StoryBus", "Requests", "Deployment", "${AWS::StackName}", "Route", "/tenants/{tenant}/messages", "Status", "200", {"id": "duplicates2", "visible": false}],
            ["StoryBus", "Requests", "Deployment", "${AWS::StackName}", "Route", "/tenants/{tenant}/iam/messages", "Status", "200", {"id": "duplicates3", "visible": false}],
            [{"expression": "SUM([duplicates1, duplicates2, duplicates3])", "id": "all", "label": "duplicates"}],
            ["StoryBus", "Requests", "Deployment", "${AWS::StackName}", "Rule", "message.in_flight", {"label": "message.in_flight"}],
            ["StoryBus", "Requests", "Deployment", "${AWS::StackName}", "Rule", "message.superseded", {"label": "message.superseded"}],
            ["StoryBus", "Requests", "Deployment", "${AWS::StackName}", "Rule", "message_id.reused", {"label": "message_id.reused"}],
            ["StoryBus", "Republications", "Deployment", "${AWS::StackName}", "Function", "publish", {"label": "republications"}]]}},
          {"type": "metric", "width": 12, "properties": {"title": "Instances", "region": "${AWS::Region}", "stat": "Maximum", "period": 300, "metrics": [
            ["AWS/Lambda", "ConcurrentExecutions", "FunctionName", "${AWS::StackName}-publish"], ["...", "${AWS::StackName}-pull"], ["...", "${AWS::StackName}-push"], ["...", "${AWS::StackName}-archive"], ["...", "${AWS::StackName}-replay"], ["...", "${AWS::StackName}-redrive"]]}},
          {"type": "metric", "width": 12, "properties": {"title": "Oldest message, seconds", "region": "${AWS::Region}", "stat": "Maximum", "period": 300, "metrics": [
            ["AWS/SQS", "ApproximateAgeOfOldestMessage", "QueueName", "${AWS::StackName}-archive.fifo"], ["...", "${AWS::StackName}-dead-letters.fifo"], ["...", "${AWS::StackName}-replay.fifo"], ["...", "${AWS::StackName}-redrive.fifo"],
            [{"expression": "SEARCH('{AWS/SQS,QueueName} MetricName=\"ApproximateAgeOfOldestMessage\" ${AWS::StackName} NOT undelivered NOT failed NOT ${AWS::StackName}-sandbox NOT ${AWS::StackName}-preview NOT ${AWS::StackName}-staging NOT \"${AWS::StackName}-archive.fifo\" NOT \"${AWS::StackName}-dead-letters.fifo\" NOT \"${AWS::StackName}-replay.fifo\" NOT \"${AWS::StackName}-redrive.fifo\"', 'Maximum', 300)", "id": "consumers"}]]}},
          {"type": "metric", "width": 12, "properties": {"title": "Set aside", "region": "${AWS::Region}", "stat": "Maximum", "period": 300, "metrics": [
            ["AWS/SQS", "ApproximateNumberOfMessagesVisible", "QueueName", "${AWS::StackName}-archive-failed.fifo"], ["...", "${AWS::StackName}-archive-undelivered.fifo"], ["...", "${AWS::StackName}-dead-letters-failed.fifo"], ["...", "${AWS::StackName}-replay-failed.fifo"], ["...", "${AWS::StackName}-redrive-failed.fifo"]]}},
          {"type": "metric", "width": 12, "properties": {"title": "Tables: throttled", "region": "${AWS::Region}", "stat": "Sum", "period": 300, "metrics": [
            ["AWS/DynamoDB", "ReadThrottleEvents", "TableName", "${AWS::StackName}-bus"], [".", "WriteThrottleEvents", ".", "."], [".", "ReadThrottleEvents", ".", "${AWS::StackName}-archive"], [".", "WriteThrottleEvents", ".", "."]]}},
          {"type": "metric", "width": 12, "properties": {"title": "Tables: units used", "region": "${AWS::Region}", "stat": "Sum", "period": 300, "metrics": [
            ["AWS/DynamoDB", "ConsumedReadCapacityUnits", "TableName", "${AWS::StackName}-bus"], [".", "ConsumedWriteCapacityUnits", ".", "."], [".", "ConsumedReadCapacityUnits", ".", "${AWS::StackName}-archive"], [".", "ConsumedWriteCapacityUnits", ".", "."]]}}
        ]}

Outputs:
  ReleaseVersion:
    Description: The release of storybus that is deployed
    Value: "0.16.0"
  BaseUrl:
    Description: What clients call
    Value: !If [HasBaseUrl, !Ref BaseUrl, !If [HasDomain, !Sub "https://${DomainName}/v1/", !Sub "https://${Api}.execute-api.${AWS::Region}.${AWS::URLSuffix}/v1/"]]
  ConsoleUrl:
    Description: The web console
    Value: !If [HasBaseUrl, !Sub "${BaseUrl}../console/", !If [HasDomain, !Sub "https://${DomainName}/console/", !Sub "https://${Api}.execute-api.${AWS::Region}.${AWS::URLSuffix}/console/"]]
  ApiId:
    Description: The API, for a custom domain's mapping
    Value: !Ref Api
    Export: {Name: !Sub "${AWS::StackName}:ApiId"} # for deploy/stage.yaml; CloudFormation then deletes no bus that has such a stage
  Domain:
    Condition: HasDomain
    Description: The custom domain, for the mapping of a vendor's stage
    Value: !Ref Domain
    Export: {Name: !Sub "${AWS::StackName}:Domain"}
  AlarmTopic:
    Condition: Notifies
    Description: The topic that the alarms notify
    Value: !If [HasAlarmTopic, !Ref AlarmTopicArn, !Ref AlarmTopic]
  DomainTarget:
    Condition: HasDomain
    Description: What your domain's CNAME record points to
    Value: !GetAtt Domain.RegionalDomainName
  Table:
    Description: The table of the bus
    Value: !Sub ${AWS::StackName}-bus
  ArchiveTable:
    Description: The table of the archive
    Value: !Sub ${AWS::StackName}-archive
  ArchiveDays:
    Description: How many days messages are archived
    Value: !Ref ArchiveDays
  SigningKeys:
    Description: The secret with the keys that sign tokens
    Value: !Ref SigningKeys
  Dashboard:
    Description: What the bus does, at a glance
    Value: !Sub https://console.aws.amazon.com/cloudwatch/home?region=${AWS::Region}#dashboards:name=${Dashboard}
  IamPublishArn:
    Description: What the role of a producer in AWS must be allowed to call (execute-api:Invoke) at the usual address
    Value: !Sub arn:${AWS::Partition}:execute-api:${AWS::Region}:${AWS::AccountId}:${Api}/$default/POST/v1/tenants/*/iam/messages
