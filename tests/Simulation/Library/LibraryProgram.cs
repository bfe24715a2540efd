using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using Microsoft.Extensions.Logging;

namespace GrainKeeper.Simulation.Library;

/// <summary>A process with a real client. It runs calls, cancels them, and checks how they end.</summary>
internal sealed class LibraryProgram : ILogger, ICartProcess
{
    /// <summary>How long a process may take to notice that its lease has ended.</summary>
    public const long Reaction = 5 * EventLoop.Millisecond;

    private readonly SimEnsemble _world;
    private readonly SimRandom _random;
    private readonly LibraryChecker _checker;
    private readonly bool _expectsFailures;
    private readonly List<Call> _calls = [];

    public LibraryProgram(
        string name, SimEnsemble world, SimRandom random, LibraryChecker checker, bool expectsFailures)
    {
        (Name, _world, _random, _checker, _expectsFailures) = (name, world, random, checker, expectsFailures);
        Threads = new VirtualScheduler(world.Loop, random.Fork()) { Stepped = CountSteps };
        var options = new GrainKeeperClientOptions
        {
            Servers = ConnectString.Parse(string.Join(',', world.Servers.Select((_, i) => $"server:{i + 1}"))),
            SessionTimeout = TimeSpan.FromSeconds(random.Pick([1.5, 3, 6])),
            AttemptTimeout = TimeSpan.FromSeconds(2),
            QueueTimeout = TimeSpan.FromSeconds(random.Pick([1, 30])),
            MaxWritesInFlight = random.Pick([0, 2, 128, 128, 128]),
            MaxPendingEvents = expectsFailures ? random.Pick([3, 100_000]) : 100_000,
            RenewSession = random.Chance(0.8),
            GrowThreadPool = false,
            TimeProvider = Threads.Clock,
            Logger = this,
            StateChanged = _ => RequireProgramThread(),
        };
        Network = new VirtualDialer(world, random.Fork(), options.MaxWritesInFlight);
        var seed = random.Below(int.MaxValue);
        Threads.Pool.Context = new VirtualProgramContext(Threads, new Random(seed));
        Client = Connect(options, Network, seed);
        Client.Session.Observers.Add(() =>
        {
            if (expectsFailures
                && (Client.State == ClientState.Expired || Client.IsSessionEnded || options.MaxWritesInFlight == 0))
            {
                checker.Excuse(Client.SessionId);
            }
        });
    }

    public string Name { get; }

    public VirtualScheduler Threads { get; }

    public VirtualDialer Network { get; }

    public GrainKeeperClient Client { get; }

    public bool IsClosing { get; private set; }

    public bool IsDead { get; private set; }

    public bool IsSuspended => Threads.Session.StalledUntil + Reaction > Now;

    public bool IsUsable => !IsClosing && !IsDead && !Client.IsSessionEnded;

    public long Now => _world.Loop.Now;

    /// <summary>Opens a session of this process.</summary>
    public GrainKeeperClient Connect(GrainKeeperClientOptions options, VirtualDialer network, int seed)
    {
        GrainKeeperClient? client = null;
        VirtualThread.RunIn(
            Threads.Pool.Context, () => client = GrainKeeperClient.Start(options, network, new Random(seed), Threads));
        return client!;
    }

    /// <summary>Returns the calls that have not returned.</summary>
    public IEnumerable<string> Pending(CallKind upTo) =>
        _calls.Where(call => call.Kind <= upTo && !IsDead).Select(call => $"{Name} {call.Name}");

    /// <summary>Begins a call on the thread pool. Some calls are cancelled after a few steps of the library.</summary>
    public void Start(string name, CallKind kind, Func<CancellationToken, Task> work, bool mayCancel = true)
    {
        var call = new Call(name, kind) { StepsLeft = mayCancel && _random.Chance(0.2) ? _random.Between(1, 40) : 0 };
        _calls.Add(call);
        Threads.Pool.Post(() => _ = RunAsync(call, work));
        if (mayCancel && _random.Chance(kind == CallKind.Finite ? 0.2 : 0.9))
        {
            _world.Loop.After(_random.Between(0, 4 * EventLoop.Second), () => Cancel(call));
        }
    }

    public void Run(Func<Task> work) => Threads.Pool.Post(() => _ = work());

    public void CancelAll() => _calls.ToList().ForEach(Cancel);

    /// <summary>Disposes of the client, whatever is still in use.</summary>
    public void Close()
    {
        IsClosing = true;
        var call = new Call("close", CallKind.Finite);
        _calls.Add(call);
        Threads.Pool.Post(() => _ = RunAsync(call, async _ => await Client.DisposeAsync()));
        Expect(call, 4 * EventLoop.Second);
    }

    /// <summary>Cancels all calls, and closes the client when they have returned, as a host does.</summary>
    public void Stop()
    {
        IsClosing = true;
        CancelAll();
        _world.Loop.After(EventLoop.Millisecond, _calls.Count == 0 || IsDead ? Close : Stop);
    }

    public void Suspend(long time)
    {
        Threads.Session.Stall(time);
        Threads.Pool.Stall(time);
        Threads.Callbacks.Stall(time);
    }

    public void Die()
    {
        IsDead = true;
        _checker.Excuse(Client.SessionId);
        Suspend(long.MaxValue / 2);
    }

    /// <summary>Waits in virtual time, or until the token is cancelled.</summary>
    public async Task SleepAsync(long time, CancellationToken token)
    {
        var over = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        using var registration = token.UnsafeRegister(_ => over.TrySetResult(), null);
        _world.Loop.After(time, () => over.TrySetResult());
        await over.Task;
    }

    public void RequireProgramThread() => _checker.Require(
        SynchronizationContext.Current != Threads, "the program's code does not run on the session's thread", Name);

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public bool IsEnabled(LogLevel logLevel) => true;

    public void Log<TState>(
        LogLevel logLevel,
        EventId eventId,
        TState state,
        Exception? exception,
        Func<TState, Exception?, string> formatter)
    {
        RequireProgramThread();
        _world.Trace.Write(Name, $"logs {formatter(state, exception)}");
    }

    private async Task RunAsync(Call call, Func<CancellationToken, Task> work)
    {
        _world.Trace.Write(Name, $"begins {call.Name}");
        try
        {
            await work(call.Token);
            _checker.Successes[call.Name] = _checker.Successes.GetValueOrDefault(call.Name) + 1;
            _world.Trace.Write(Name, $"ends {call.Name}");
        }
        catch (Exception e)
        {
            _world.Trace.Write(Name, $"ends {call.Name}: {e.Message}");
            if (!IsExpected(call, e))
            {
                _checker.Require(false, "calls fail only as documented", $"{Name} {call.Name}: {e}");
            }
        }

        _calls.Remove(call);
    }

    private bool IsExpected(Call call, Exception error) => error switch
    {
        OperationCanceledException => call.IsCancellationRequested,
        ObjectDisposedException => IsClosing,
        GrainKeeperException { IsOutcomeUnknown: true } or SessionExpiredException when !IsUsable => true,
        GrainKeeperException { IsOutcomeUnknown: true } => _expectsFailures && call.Kind != CallKind.Stream,
        SessionExpiredException or SessionMovedException => _expectsFailures && call.Kind == CallKind.Requests,
        _ => false,
    };

    private void CountSteps()
    {
        foreach (var call in _calls)
        {
            if (--call.StepsLeft == 0)
            {
                Cancel(call);
            }
        }
    }

    private void Cancel(Call call)
    {
        if (_calls.Contains(call) && !call.IsCancellationRequested && call.Name != "close")
        {
            _world.Trace.Write(Name, $"cancels {call.Name}");
            call.Cancel();
            Expect(call, EventLoop.Second);
        }
    }

    /// <summary>Requires a call to return within a time for which the program runs and gets no answers.</summary>
    private void Expect(Call call, long limit) => _world.Loop.After(limit, () =>
    {
        if (_calls.Contains(call) && !IsDead)
        {
            var since = Math.Max(Network.LastAnswer, Threads.Pool.StalledUntil);
            _checker.Require(Now - since < limit, "cancelled calls return during an outage", $"{Name} {call.Name}");
            Expect(call, limit);
        }
    });

    private sealed class Call(string name, CallKind kind) : CancellationTokenSource
    {
        public string Name => name;

        public CallKind Kind => kind;

        public int StepsLeft { get; set; }
    }
}

/// <summary>How a call may end.</summary>
internal enum CallKind
{
    /// <summary>Plain requests, which fail when their session expires.</summary>
    Requests,

    /// <summary>A recipe that returns by itself, or fails because no server is reachable.</summary>
    Finite,

    /// <summary>A recipe that may wait for another call forever.</summary>
    Waiting,

    /// <summary>It ends only with its cancellation or its client.</summary>
    Stream,
}
