using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Simulation.Library;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>One process of a program, with a real client. Its threads, clock and network are virtual.</summary>
internal sealed class ProgramProcess : ICartProcess
{
    private readonly EventLoop _loop;
    private readonly VirtualScheduler _threads;
    private readonly PairDialer _network;

    public ProgramProcess(int tree, PairSimulation world, SimRandom random, bool renewsSession)
    {
        // Without kept replies, a broken connection leaves the outcome of a write unknown.
        var keptResults = random.Pick([0, 128]);
        var numbers = new Random(random.Below(int.MaxValue));
        _loop = world.Loop;
        _network = new PairDialer(tree, world, random.Fork(), keptResults);
        _threads = new VirtualScheduler(_loop, random.Fork());
        _threads.Pool.Context = new VirtualProgramContext(_threads, numbers);
        var options = new GrainKeeperClientOptions
        {
            Servers = _network.Servers,
            SessionTimeout = TimeSpan.FromMilliseconds(PairSession.Timeout),
            MaxWritesInFlight = keptResults,
            RenewSession = renewsSession,
            GrowThreadPool = false,
            TimeProvider = _threads.Clock,
        };
        GrainKeeperClient? client = null;
        VirtualThread.RunIn(
            _threads.Pool.Context, () => client = GrainKeeperClient.Start(options, _network, numbers, _threads));
        Client = client!;
    }

    public GrainKeeperClient Client { get; }

    public bool IsDead { get; private set; }

    /// <summary>Called after its death.</summary>
    public Action? Died { get; init; }

    /// <summary>Starts work on its thread pool, where all continuations of the work run too.</summary>
    public void Run(Func<Task> work) => _threads.Pool.Post(() => _ = work());

    /// <summary>Stops all threads for a time.</summary>
    public void Suspend(long time)
    {
        _network.WasSuspended = true;
        Array.ForEach([_threads.Session, _threads.Pool, _threads.Callbacks], t => t.Stall(time));
    }

    /// <summary>Stops all threads forever, and closes the connections, but not the sessions.</summary>
    public void Die()
    {
        IsDead = true;
        Suspend(long.MaxValue / 2);
        _network.CloseAll();
        _loop.After(0, () => Died?.Invoke());
    }

    /// <summary>Checks that the client has neither left virtual time nor failed.</summary>
    public void Check()
    {
        if ((_threads.Session.Escape ?? _threads.Pool.Escape) is { } stack)
        {
            throw new PropertyViolatedException("the library does not need the thread pool", stack);
        }

        if (Client.Session.EndedBy is { } reason and not SessionExpiredException)
        {
            throw new PropertyViolatedException("a session ends only by its expiry", reason.Message);
        }
    }
}
