AWSTemplateFormatVersion: "2010-09-09"
Transform: AWS::Serverless-2016-10-31
Description: Saves stories, publishes them on a storybus, and keeps a table of current stories

Parameters:
  Runtime:
    Type: String
    AllowedValues: [python3.14, nodejs24.x]
    Description: The runtime for what ./build has made
  BusUrl:
    Type: String
    Description: https://API-ID.execute-api.REGION.amazonaws.com/v1/
  PublishArn:
    Type: String
    Description: The output IamPublishArn of the bus's stack
  Workspace:
    Type: String
    Description: The id of the workspace
  QueueName:
    Type: String
    Description: The last part of the consumer's queue_url
  BusAccount:
    Type: String
    Default: ""
    Description: The AWS account of the queue, if it is another one
  SystemId:
    Type: String
    Default: example-desk

Conditions:
  IsOwnQueue: !Equals [!Ref BusAccount, ""]

Globals:
  Function:
    CodeUri: package
    Runtime: !Ref Runtime
    MemorySize: 512
    Timeout: 10
    Environment:
      Variables:
        STORYBUS_URL: !Ref BusUrl
        STORYBUS_WORKSPACE: !Ref Workspace
        SYSTEM_ID: !Ref SystemId
        STORIES_TABLE: !Ref Stories
        OUTBOX_TABLE: !Ref Outbox
        INBOX_TABLE: !Ref Inbox
        QUEUE_NAME: !Ref QueueName
        CURRENT_TABLE: !Ref Current

Resources:
  Stories:
    Type: AWS::DynamoDB::Table
    Properties:
      TableName: !Sub ${AWS::StackName}-stories
      BillingMode: PAY_PER_REQUEST
      AttributeDefinitions:
        - {AttributeName: story_id, AttributeType: S}
      KeySchema:
        - {AttributeName: story_id, KeyType: HASH}

  Outbox:
    Type: AWS::DynamoDB::Table
    Properties:
      TableName: !Sub ${AWS::StackName}-outbox
      BillingMode: PAY_PER_REQUEST
      AttributeDefinitions:
        - {AttributeName: pk, AttributeType: S}
        - {AttributeName: sk, AttributeType: S}
      KeySchema:
        - {AttributeName: pk, KeyType: HASH}
        - {AttributeName: sk, KeyType: RANGE}
      TimeToLiveSpecification: {AttributeName: expires_at, Enabled: true}
      StreamSpecification: {StreamViewType: KEYS_ONLY}

  Inbox:
    Type: AWS::DynamoDB::Table
    Properties:
      TableName: !Sub ${AWS::StackName}-inbox
      BillingMode: PAY_PER_REQUEST
      AttributeDefinitions:
        - {AttributeName: pk, AttributeType: S}
        - {AttributeName: sk, AttributeType: S}
      KeySchema:
        - {AttributeName: pk, KeyType: HASH}
        - {AttributeName: sk, KeyType: RANGE}
      TimeToLiveSpecification: {AttributeName: expires_at, Enabled: true}

  Current:
    Type: AWS::DynamoDB::Table
    Properties:
      TableName: !Sub ${AWS::StackName}-current
      BillingMode: PAY_PER_REQUEST
      AttributeDefinitions:
        - {AttributeName: story_id, AttributeType: S}
      KeySchema:
        - {AttributeName: story_id, KeyType: HASH}

  Save:
    Type: AWS::Serverless::Function
    Properties:
      Handler: app.save
      Policies:
        - Statement:
            - Effect: Allow
              Action: [dynamodb:GetItem, dynamodb:PutItem]
              Resource: [!GetAtt Stories.Arn, !GetAtt Outbox.Arn]

  # The roles that SAM generates for these events may read every stream or queue of the account.
  RelayRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - {Effect: Allow, Principal: {Service: lambda.amazonaws.com}, Action: sts:AssumeRole}
      ManagedPolicyArns:
        - !Sub arn:${AWS::Partition}:iam::aws:policy/service-role/AWSLambdaBasicExecutionRole
      Policies:
        - PolicyName: relay
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action:
                  - dynamodb:Scan
                  - dynamodb:Query
                  - dynamodb:GetItem
                  - dynamodb:PutItem
                  - dynamodb:DeleteItem
                Resource: !GetAtt Outbox.Arn
              - Effect: Allow
                Action: [dynamodb:DescribeStream, dynamodb:GetRecords, dynamodb:GetShardIterator]
                Resource: !GetAtt Outbox.StreamArn
              # This action has no resource to name, and returns no record.
              - {Effect: Allow, Action: dynamodb:ListStreams, Resource: "*"}
              - Effect: Allow
                Action: execute-api:Invoke
                Resource: !Ref PublishArn

  Relay:
    Type: AWS::Serverless::Function
    Properties:
      Handler: app.relay
      Role: !GetAtt RelayRole.Arn
      Timeout: 50
      Events:
        WakeUp:
          Type: DynamoDB
          Properties:
            Stream: !GetAtt Outbox.StreamArn
            StartingPosition: TRIM_HORIZON
            # The sweep finds what a failed invocation leaves.
            MaximumRetryAttempts: 2
            FilterCriteria:
              Filters:
                - Pattern: '{"eventName": ["INSERT"]}'
        Sweep:
          Type: Schedule
          Properties:
            Schedule: rate(1 minute)

  ProjectRole:
    Type: AWS::IAM::Role
    Properties:
      AssumeRolePolicyDocument:
        Version: "2012-10-17"
        Statement:
          - {Effect: Allow, Principal: {Service: lambda.amazonaws.com}, Action: sts:AssumeRole}
      ManagedPolicyArns:
        - !Sub arn:${AWS::Partition}:iam::aws:policy/service-role/AWSLambdaBasicExecutionRole
      Policies:
        - PolicyName: project
          PolicyDocument:
            Version: "2012-10-17"
            Statement:
              - Effect: Allow
                Action: dynamodb:PutItem
                Resource: !GetAtt Inbox.Arn
              - Effect: Allow
                Action: dynamodb:UpdateItem
                Resource: !GetAtt Current.Arn
              - Effect: Allow
                Action: [sqs:ReceiveMessage, sqs:DeleteMessage, sqs:GetQueueAttributes]
                Resource: !Sub
                  - arn:${AWS::Partition}:sqs:${AWS::Region}:${Account}:${QueueName}
                  - Account: !If [IsOwnQueue, !Ref AWS::AccountId, !Ref BusAccount]

  Project:
    Type: AWS::Serverless::Function
    Properties:
      Handler: app.project
      Role: !GetAtt ProjectRole.Arn
      Events:
        Messages:
          Type: SQS
          Properties:
            Queue: !Sub
              - arn:${AWS::Partition}:sqs:${AWS::Region}:${Account}:${QueueName}
              - Account: !If [IsOwnQueue, !Ref AWS::AccountId, !Ref BusAccount]
            # In a larger batch, a failing message uses up the receives of those behind it.
            BatchSize: 1

  RefusedAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: The bus has refused a message. The outbox keeps it with the reason.
      Namespace: storybus/outbox
      MetricName: refused
      Dimensions: [{Name: table, Value: !Ref Outbox}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 1
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      TreatMissingData: notBreaching

  DelayedAlarm:
    Type: AWS::CloudWatch::Alarm
    Properties:
      AlarmDescription: Messages have waited in the outbox for 15 minutes, or the relay does not run.
      Namespace: storybus/outbox
      MetricName: delayed
      Dimensions: [{Name: table, Value: !Ref Outbox}]
      Statistic: Sum
      Period: 300
      EvaluationPeriods: 3
      ComparisonOperator: GreaterThanThreshold
      Threshold: 0
      TreatMissingData: breaching

Outputs:
  SaveFunction:
    Value: !Ref Save
  RelayFunction:
    Value: !Ref Relay
  RelayRoleArn:
    Description: The role to register as a producer
    Value: !GetAtt RelayRole.Arn
  ProjectRoleArn:
    Description: The role to register as the consumer's reader
    Value: !GetAtt ProjectRole.Arn
  OutboxTable:
    Value: !Ref Outbox
  CurrentTable:
    Value: !Ref Current
