using System.Runtime.CompilerServices;

namespace GrainKeeper.Testing;

/// <summary>The initial size of the thread pool in each test process.</summary>
internal static class WorkerThreads
{
    private const int MinThreads = 8;

    /// <summary>
    /// The test host permanently blocks two of the pool's threads. On two processors the pool starts with only two, and the runtime would take up to a second to add a third one, while the test waits.
    /// The runtime's own setting would fix the minimum, so that servers and clients could not enlarge the pool.
    /// </summary>
    [ModuleInitializer]
    internal static void Begin()
    {
        ThreadPool.GetMinThreads(out _, out var ports);
        ThreadPool.SetMinThreads(MinThreads, ports);
    }
}
