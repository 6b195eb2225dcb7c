import java.nio.charset.StandardCharsets;
import software.amazon.awssdk.services.cloudwatch.CloudWatchAsyncClient;
import software.amazon.awssdk.services.dynamodb.DynamoDbAsyncClient;
import software.amazon.awssdk.services.kinesis.KinesisAsyncClient;
import software.amazon.kinesis.common.*;
import software.amazon.kinesis.coordinator.Scheduler;
import software.amazon.kinesis.lifecycle.events.*;
import software.amazon.kinesis.metrics.NullMetricsFactory;
import software.amazon.kinesis.processor.*;
import software.amazon.kinesis.retrieval.polling.PollingConfig;

/** `STREAM polling|fan-out WORKERS` runs workers of the Kinesis Client Library, which print each value. */
public class Kcl implements ShardRecordProcessor {
    public void initialize(InitializationInput input) {}

    public void leaseLost(LeaseLostInput input) {}

    public void processRecords(ProcessRecordsInput input) {
        input.records().forEach(it -> System.out.println(StandardCharsets.UTF_8.decode(it.data())));
        checkpoint(input.checkpointer());
    }

    public void shardEnded(ShardEndedInput input) {
        checkpoint(input.checkpointer());
    }

    public void shutdownRequested(ShutdownRequestedInput input) {
        checkpoint(input.checkpointer());
    }

    static void checkpoint(RecordProcessorCheckpointer checkpointer) {
        try {
            checkpointer.checkpoint();
        } catch (Exception error) {
            System.err.println("checkpoint failed: " + error);
        }
    }

    static Scheduler worker(String stream, boolean polling, String name) {
        var kinesis = KinesisClientUtil.createKinesisAsyncClient(KinesisAsyncClient.builder());
        var start = InitialPositionInStreamExtended.newInitialPosition(InitialPositionInStream.TRIM_HORIZON);
        var configs = new ConfigsBuilder(new SingleStreamTracker(stream, start), stream, kinesis,
                DynamoDbAsyncClient.create(), CloudWatchAsyncClient.create(), name, Kcl::new);
        var leases = configs.leaseManagementConfig().failoverTimeMillis(5000).leaseAssignmentIntervalMillis(2000L)
                .shardSyncIntervalMillis(5000);
        // KCL otherwise calls the metadata address of EC2, regardless of AWS_EC2_METADATA_DISABLED.
        leases.workerUtilizationAwareAssignmentConfig().disableWorkerMetrics(true);
        var coordinator = configs.coordinatorConfig().parentShardPollIntervalMillis(1000)
                .shardConsumerDispatchPollIntervalMillis(300);
        var retrieval = configs.retrievalConfig();
        if (polling) retrieval.retrievalSpecificConfig(new PollingConfig(stream, kinesis));
        return new Scheduler(configs.checkpointConfig(), coordinator, leases, configs.lifecycleConfig(),
                configs.metricsConfig().metricsFactory(new NullMetricsFactory()), configs.processorConfig(), retrieval);
    }

    public static void main(String[] args) {
        for (int i = 0; i < Integer.parseInt(args[2]); i++) {
            new Thread(worker(args[0], args[1].equals("polling"), ProcessHandle.current().pid() + "-" + i)).start();
        }
    }
}
