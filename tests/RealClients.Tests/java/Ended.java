import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.Callable;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.apache.curator.framework.CuratorFramework;
import org.apache.curator.framework.CuratorFrameworkFactory;
import org.apache.curator.framework.recipes.locks.InterProcessMutex;
import org.apache.curator.framework.state.ConnectionState;
import org.apache.curator.retry.RetryNTimes;

/** Waits for locks while the test ends the waiting sessions: see EndedSessionTests. */
public final class Ended {
    /** Arguments: hosts, rounds, width. */
    public static void main(String[] args) {
        try {
            CuratorFramework steady = connect(args[0], 40000);
            List<Callable<Void>> rounds = new ArrayList<>();
            for (int i = 0; i < Integer.parseInt(args[1]); i++) {
                int number = i;
                rounds.add(() -> play(steady, connect(args[0], 6000), number));
            }
            for (Future<Void> round : Executors.newFixedThreadPool(Integer.parseInt(args[2])).invokeAll(rounds)) {
                round.get();
            }
            System.exit(0);
        } catch (Exception e) {
            e.printStackTrace();
            System.exit(1);
        }
    }

    private static Void play(CuratorFramework steady, CuratorFramework victim, int number) throws Exception {
        String path = "/curator/" + number;
        InterProcessMutex holder = new InterProcessMutex(steady, path);
        InterProcessMutex first = new InterProcessMutex(victim, path);
        InterProcessMutex second = new InterProcessMutex(steady, path);
        ExecutorService firstThread = Executors.newSingleThreadExecutor();
        ExecutorService secondThread = Executors.newSingleThreadExecutor();
        holder.acquire();
        Future<Void> firstHolds = firstThread.submit(() -> waitFor(() -> first.acquire(90, TimeUnit.SECONDS)));
        waitFor(() -> steady.getChildren().forPath(path).size() == 2);
        Future<Void> secondHolds = secondThread.submit(() -> waitFor(() -> second.acquire(90, TimeUnit.SECONDS)));
        waitFor(() -> steady.getChildren().forPath(path).size() == 3);
        Set<ConnectionState> states = ConcurrentHashMap.newKeySet();
        victim.getConnectionStateListenable().addListener((client, state) -> states.add(state));
        System.out.println("END 0x" + Long.toHexString(victim.getZookeeperClient().getZooKeeper().getSessionId()));
        waitFor(() -> states.contains(number % 2 == 1 ? ConnectionState.LOST : ConnectionState.SUSPENDED));
        holder.release();
        secondHolds.get();
        waitFor(() -> firstHolds.isDone() || steady.getChildren().forPath(path).size() == 2);
        System.out.println(first.isAcquiredInThisProcess() ? "two holders" : "one holder");
        secondThread.submit(() -> { second.release(); return null; }).get();
        firstHolds.get();
        victim.close();
        firstThread.shutdown();
        secondThread.shutdown();
        return null;
    }

    private static CuratorFramework connect(String hosts, int timeout) {
        CuratorFramework client = CuratorFrameworkFactory.newClient(hosts, timeout, timeout, new RetryNTimes(100, 50));
        client.start();
        return client;
    }

    private static Void waitFor(Callable<Boolean> condition) throws Exception {
        for (long start = System.nanoTime(); !condition.call(); Thread.sleep(50)) {
            if (System.nanoTime() - start > TimeUnit.SECONDS.toNanos(90)) {
                throw new IllegalStateException("no progress within 90 s");
            }
        }
        return null;
    }
}
