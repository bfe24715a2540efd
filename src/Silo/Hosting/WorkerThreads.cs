using GrainKeeper.Platform.Threads;

namespace GrainKeeper.Silo.Hosting;

/// <summary>The initial size of the thread pool in a server's process.</summary>
/// <remarks>
/// The pool begins with one thread per two processors. Hill climbing is disabled, because under steady load it creates
/// far more threads than processors. ThreadPoolStarvationGuard grows the pool when its threads are blocked.
/// </remarks>
internal static class WorkerThreads
{
    /// <summary>
    /// Starts the pool with one thread for every two processors instead of one for each. The pool grows only when threads are blocked (see the
    /// project file). Every write consists of many short work items, and a pool with an idle thread wakes that thread for each work item. With three
    /// servers on two processors, this made a write a third more expensive. Must be called before anything uses the pool.
    /// </summary>
    /// <remarks>
    /// The runtime's own setting would have the same effect, but then <see cref="ThreadPoolStarvationGuard"/> could not enlarge the pool
    /// quickly.
    /// </remarks>
    public static void ReduceInitialThreads() => ThreadPoolSize.Set(Math.Max(1, Environment.ProcessorCount / 2));
}
