// Iceberg's reference REST catalog on 127.0.0.1. Arguments: PORT, then catalog properties as KEY=VALUE. Prints its port.
import java.net.InetSocketAddress;
import java.util.HashMap;
import org.apache.iceberg.CatalogUtil;
import org.apache.iceberg.rest.*;
import org.eclipse.jetty.ee10.servlet.*;
import org.eclipse.jetty.server.Server;

public class Catalog {
  public static void main(String[] args) throws Exception {
    var properties = new HashMap<String, String>();
    for (int i = 1; i < args.length; i++) properties.put(args[i].split("=", 2)[0], args[i].split("=", 2)[1]);
    var backend = CatalogUtil.loadCatalog("org.apache.iceberg.jdbc.JdbcCatalog", "test", properties, new org.apache.hadoop.conf.Configuration());
    var context = new ServletContextHandler();
    context.addServlet(new ServletHolder(new RESTCatalogServlet(new RESTCatalogAdapter(backend))), "/*");
    var server = new Server(new InetSocketAddress("127.0.0.1", Integer.parseInt(args[0])));
    server.setHandler(context);
    server.start();
    System.out.println(server.getURI().getPort());
  }
}
