import java.util.Scanner;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryForever;
import org.apache.zookeeper.data.Stat;

/**
 * Holds a lock, for which another client waits, while the ensemble is replaced by another one. Prints "ready", then waits for the line "stop" on standard input, and prints "ok" if the lock was never lost.
 * Curator must keep the addresses of both ensembles, also when a server list has client ports.
 */
public final class Moving {
    private static final String LOCK = "/moving-curator";
    private static final AtomicReference<String> problem = new AtomicReference<>();

    /** Arguments: hosts, session timeout in seconds. */
    public static void main(String[] args) throws Exception {
        int timeout = Integer.parseInt(args[1]) * 1000;
        CuratorFramework holder = connect(args[0], timeout);
        CuratorFramework contender = connect(args[0], timeout);
        InterProcessMutex lock = new InterProcessMutex(holder, LOCK);
        lock.acquire();
        long session = holder.getZookeeperClient().getZooKeeper().getSessionId();
        String node = LOCK + "/" + holder.getChildren().forPath(LOCK).get(0);
        Stat before = holder.checkExists().forPath(node);
        AtomicBoolean released = new AtomicBoolean();
        Thread waiting = new Thread(() -> {
            try {
                new InterProcessMutex(contender, LOCK).acquire();
                if (!released.get()) {
                    problem.compareAndSet(null, "two clients had the lock");
                }
            } catch (Exception e) {
                problem.compareAndSet(null, "the contender failed: " + e);
            }
        });
        waiting.start();
        System.out.println("ready");
        new Scanner(System.in).nextLine();

        Stat after = holder.checkExists().forPath(node);
        if (after == null || after.getCzxid() != before.getCzxid() || after.getEphemeralOwner() != session) {
            problem.compareAndSet(null, "the lock's node was " + before + ", and is " + after);
        }
        released.set(true);
        lock.release();
        waiting.join(TimeUnit.SECONDS.toMillis(30));
        if (waiting.isAlive()) {
            problem.compareAndSet(null, "the contender did not get the lock");
        }
        System.out.println(problem.get() == null ? "ok" : "FAILED: " + problem.get());
        System.out.flush();
        Runtime.getRuntime().halt(problem.get() == null ? 0 : 1);
    }

    private static CuratorFramework connect(String hosts, int timeout) {
        CuratorFramework client = CuratorFrameworkFactory.builder().connectString(hosts)
            .sessionTimeoutMs(timeout).connectionTimeoutMs(15000)
            .retryPolicy(new RetryForever(100)).ensembleTracker(Boolean.getBoolean("tracker")).build();
        client.getConnectionStateListenable().addListener((c, state) -> {
            if (state == ConnectionState.LOST) {
                problem.compareAndSet(null, "Curator has lost a session");
            }
        });
        client.start();
        return client;
    }
}
