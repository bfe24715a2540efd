import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryNTimes;
import org.apache.zookeeper.CreateMode;

/** Writer HOST:PORT...: one Curator session for each server, which sets its own node. See comparison/stay.py. */
public class Writer {
    private static final int INTERVAL_MS = 20;

    public static void main(String[] hosts) throws Exception {
        for (int i = 0; i < hosts.length; i++) {
            int server = i;
            // Retries would hide errors.
            CuratorFramework client = CuratorFrameworkFactory.builder().connectString(hosts[i]).ensembleTracker(false)
                .sessionTimeoutMs(30_000).retryPolicy(new RetryNTimes(0, 0)).build();
            client.getConnectionStateListenable().addListener((c, state) -> {
                if (state == ConnectionState.SUSPENDED) {
                    report(server, "disconnect");
                }
            });
            client.start();
            String path = client.create().withMode(CreateMode.PERSISTENT_SEQUENTIAL).forPath("/curator-");
            new Thread(() -> write(server, client, path)).start();
        }

        System.in.read();
        Runtime.getRuntime().halt(0);
    }

    private static void write(int server, CuratorFramework client, String path) {
        while (true) {
            long began = System.nanoTime();
            try {
                report(server, "ok " + began + " " + client.setData().forPath(path, new byte[1]).getVersion());
            } catch (Exception e) {
                report(server, "error " + began);
            }

            java.util.concurrent.locks.LockSupport.parkNanos(INTERVAL_MS * 1_000_000L);
        }
    }

    private static void report(int server, String event) {
        System.out.println(server + " " + System.nanoTime() + " " + event);
    }
}
