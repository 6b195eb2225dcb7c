//! The types of Firehose's arguments. A member that is not declared here is rejected, unless it is switched off.

use serde_json::{Map, Value};

use super::member::{Member, Members, OneOf, Secret, objects};
use crate::error::Result;
use crate::input::Input;

objects! {
    Source {
        stream_arn: String = "KinesisStreamARN",
        role: String = "RoleARN",
        cluster_arn: String = "MSKClusterARN",
        topic: String = "TopicName",
        authentication: Value = "AuthenticationConfiguration",
        start: Value = "ReadFromTimestamp",
        throughput: i64 = "ThroughputHintInMBs",
    }
    StreamEncryption {
        key_type: String = "KeyType",
        key: String = "KeyARN",
    }
    /// The members of every destination.
    Common {
        role: String = "RoleARN",
        hints: Hints = "BufferingHints",
        logging: Logging = "CloudWatchLoggingOptions",
        processing: Processing = "ProcessingConfiguration",
        retries: Retries = "RetryOptions",
        backup_mode: String = "S3BackupMode",
        secrets_manager: SecretsManager = "SecretsManagerConfiguration",
    }
    Hints {
        size_mib: i64 = "SizeInMBs",
        interval_s: i64 = "IntervalInSeconds",
    }
    Logging {
        is_on: bool = "Enabled",
        group: String = "LogGroupName",
        stream: String = "LogStreamName",
    }
    Processing {
        is_on: bool = "Enabled",
        processors: Vec<Processor> = "Processors",
    }
    Processor {
        kind: String = "Type",
        parameters: Vec<Parameter> = "Parameters",
    }
    Parameter {
        key: String = "ParameterName",
        text: String = "ParameterValue",
    }
    /// The list of a processor's parameters, as an object.
    Parameters {
        function: String = "LambdaArn",
        retries: String = "NumberOfRetries",
        role: String = "RoleArn",
        size_mib: String = "BufferSizeInMBs",
        interval_s: String = "BufferIntervalInSeconds",
        query: String = "MetadataExtractionQuery",
        engine: String = "JsonParsingEngine",
        part_type: String = "SubRecordType",
        delimiter: String = "Delimiter",
    }
    Retries {
        duration_s: i64 = "DurationInSeconds",
    }
    SecretsManager {
        is_on: bool = "Enabled",
        secret: String = "SecretARN",
        role: String = "RoleARN",
    }
    Bucket {
        role: String = "RoleARN",
        arn: String = "BucketARN",
        prefix: String = "Prefix",
        error_prefix: String = "ErrorOutputPrefix",
        hints: Hints = "BufferingHints",
        compression: String = "CompressionFormat",
        encryption: OneOf<Encryption> = "EncryptionConfiguration",
        logging: Logging = "CloudWatchLoggingOptions",
    }
    Encryption {
        none: String = "NoEncryptionConfig",
        kms: Kms = "KMSEncryptionConfig",
    }
    Kms {
        key: String = "AWSKMSKeyARN",
    }
    Objects {
        conversion: Conversion = "DataFormatConversionConfiguration",
        partitioning: Partitioning = "DynamicPartitioningConfiguration",
        extension: String = "FileExtension",
        time_zone: String = "CustomTimeZone",
    }
    Partitioning {
        is_on: bool = "Enabled",
        retries: Retries = "RetryOptions",
    }
    Conversion {
        is_on: bool = "Enabled",
        table: GlueTable = "SchemaConfiguration",
        input: InputFormat = "InputFormatConfiguration",
        output: OutputFormat = "OutputFormatConfiguration",
    }
    GlueTable {
        role: String = "RoleARN",
        catalog: String = "CatalogId",
        region: String = "Region",
        database: String = "DatabaseName",
        table: String = "TableName",
        version: String = "VersionId",
    }
    InputFormat {
        reader: OneOf<Reader> = "Deserializer",
    }
    Reader {
        open_x: OpenX = "OpenXJsonSerDe",
        hive: Hive = "HiveJsonSerDe",
    }
    OpenX {
        replaces_dots: bool = "ConvertDotsInJsonKeysToUnderscores",
        ignores_case: bool = "CaseInsensitive",
        sources: Value = "ColumnToJsonKeyMappings",
    }
    Hive {
        time_formats: Vec<String> = "TimestampFormats",
    }
    OutputFormat {
        writer: OneOf<Writer> = "Serializer",
    }
    Writer {
        parquet: Parquet = "ParquetSerDe",
        orc: Value = "OrcSerDe",
    }
    Parquet {
        compression: String = "Compression",
        block_bytes: i64 = "BlockSizeBytes",
        page_bytes: i64 = "PageSizeBytes",
        padding_bytes: i64 = "MaxPaddingBytes",
        has_dictionary: bool = "EnableDictionaryCompression",
        version: String = "WriterVersion",
    }
    Http {
        endpoint: Endpoint = "EndpointConfiguration",
        request: HttpRequest = "RequestConfiguration",
    }
    Endpoint {
        url: String = "Url",
        label: String = "Name",
        access_key: Secret = "AccessKey",
    }
    HttpRequest {
        encoding: String = "ContentEncoding",
        attributes: Vec<Attribute> = "CommonAttributes",
    }
    Attribute {
        key: String = "AttributeName",
        text: String = "AttributeValue",
    }
    Splunk {
        url: String = "HECEndpoint",
        kind: String = "HECEndpointType",
        token: Secret = "HECToken",
        ack_timeout_s: i64 = "HECAcknowledgmentTimeoutInSeconds",
    }
    Search {
        domain: String = "DomainARN",
        url: String = "ClusterEndpoint",
        index: String = "IndexName",
        type_name: String = "TypeName",
        rotation: String = "IndexRotationPeriod",
        ids: DocumentIds = "DocumentIdOptions",
    }
    DocumentIds {
        format: String = "DefaultDocumentIdFormat",
    }
    Redshift {
        url: String = "ClusterJDBCURL",
        copy: CopyCommand = "CopyCommand",
        user: String = "Username",
        password: Secret = "Password",
    }
    CopyCommand {
        table: String = "DataTableName",
        options: String = "CopyOptions",
    }
    Iceberg {
        tables: Vec<IcebergTable> = "DestinationTableConfigurationList",
        catalog: Catalog = "CatalogConfiguration",
        creation: Switch = "TableCreationConfiguration",
        evolution: Switch = "SchemaEvolutionConfiguration",
        only_appends: bool = "AppendOnly",
    }
    IcebergTable {
        database: String = "DestinationDatabaseName",
        table: String = "DestinationTableName",
        partitions: PartitionSpec = "PartitionSpec",
        error_prefix: String = "S3ErrorOutputPrefix",
    }
    PartitionSpec {
        fields: Vec<PartitionField> = "Identity",
    }
    PartitionField {
        column: String = "SourceName",
    }
    Catalog {
        arn: String = "CatalogARN",
        warehouse: String = "WarehouseLocation",
    }
    Switch {
        is_on: bool = "Enabled",
    }
}
