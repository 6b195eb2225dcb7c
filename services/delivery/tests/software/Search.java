// One OpenSearch node on 127.0.0.1. Arguments: DIRECTORY PORT.
import org.codelibs.opensearch.runner.OpenSearchRunner;

public class Search {
  public static void main(String[] args) throws Exception {
    int port = Integer.parseInt(args[1]);
    var runner = new OpenSearchRunner();
    runner.setMaxHttpPort(-1);
    runner.onBuild((number, settings) -> settings
        .put("network.host", "127.0.0.1").put("http.port", port).put("transport.port", 0)
        .putList("node.roles", "cluster_manager", "data", "ingest")
        .put("discovery.type", "single-node").put("cluster.routing.allocation.disk.threshold_enabled", false))
      .build(OpenSearchRunner.newConfigs().basePath(args[0]).numOfNode(1).baseHttpPort(port - 1));
    Thread.currentThread().join();
  }
}
