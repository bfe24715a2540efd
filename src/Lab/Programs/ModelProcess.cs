using GrainKeeper.Lab.Traces;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Lab.Programs;

/// <summary>A process of a <see cref="ProgramWorld"/>. Nothing that it awaits completes after its crash.</summary>
internal abstract class ModelProcess(ProgramWorld world, string name) : INetworkEndpoint
{
    /// <summary>A request without an answer fails after this time. It may still be executed.</summary>
    public const long RequestTimeout = 6 * EventLoop.Second;

    private List<Action>? _held;

    public ProgramWorld World => world;

    public string Name => name;

    public bool Running { get; private set; }

    public int Incarnation { get; private set; }

    public bool IsSuspended => _held is not null;

    public void Start()
    {
        (Running, Incarnation) = (true, Incarnation + 1);
        OnStarted();
    }

    public void Crash()
    {
        (Running, _held) = (false, null);
        OnStopped(isCrash: true);
    }

    /// <summary>Stops all its threads for a time. Its clock continues.</summary>
    public void Suspend(long time)
    {
        var held = _held = [];
        OnStopped(isCrash: false);
        world.Loop.After(time, () =>
        {
            _held = _held == held ? null : _held;
            held.ForEach(action => action());
        });
    }

    public Pending<bool> SleepAsync(long time) => WaitAsync(new Pending<bool>(), time);

    /// <summary>Waits for an event outside of this process. Returns false if a time limit comes first.</summary>
    public Pending<bool> WaitAsync(Pending<bool> signal, long? limit = null)
    {
        var (result, incarnation) = (new Pending<bool>(), Incarnation);
        if (signal.IsCompleted)
        {
            return signal;
        }

        signal.OnCompleted(() => world.Loop.After(0, () => Run(incarnation, () => result.Complete(true))));
        if (limit is { } time)
        {
            world.Loop.After(time, () => Run(incarnation, () => result.Complete(false)));
        }

        return result;
    }

    /// <summary>Sends a request that its server executes at once. One of an ended session is refused.</summary>
    public Pending<Reply<T>> CallAsync<T>(Request<T> request, ModelSession? session = null) => ExchangeAsync<T>(
        new(this, request.Server, request.Label, IsAnswer: false, request.IsRead),
        RequestTimeout,
        answer =>
        {
            var reply = session is { IsOpen: false } ? default : new Reply<T>(true, request.Execute());
            answer(reply, reply.IsAnswered ? request.Describe(reply.Value) : "session expired");
        });

    /// <summary>Sends a request.</summary>
    /// <param name="request">The message.</param>
    /// <param name="timeout">When it fails without an answer.</param>
    /// <param name="serve">Runs in the server. It receives a function that sends the answer, with its label.</param>
    public Pending<Reply<T>> ExchangeAsync<T>(
        ModelMessage request, long timeout, Action<Action<Reply<T>, string>> serve)
    {
        var (result, own, server) = (new Pending<Reply<T>>(), Incarnation, request.To);
        Send(request, () =>
        {
            var connected = server.Incarnation;
            world.Environment.Send(request, () => server.Run(connected, () => serve(Answer)));
            world.Loop.After(timeout, () => Run(own, () => result.Complete(default)));
        });
        return result;

        void Answer(Reply<T> reply, string label)
        {
            var answer = new ModelMessage(server, this, label, IsAnswer: true, request.IsRead);
            server.Send(answer, () => world.Environment.Send(answer, () => Run(own, () => result.Complete(reply))));
        }
    }

    public void Note(NoteKind kind, string text)
    {
        if (Running)
        {
            world.Environment.Note(this, kind, text);
        }
    }

    protected virtual void OnStarted()
    {
    }

    /// <summary>Called when it has crashed, or is suspended.</summary>
    protected virtual void OnStopped(bool isCrash)
    {
    }

    private void Send(ModelMessage message, Action send)
    {
        if (Running && !IsSuspended)
        {
            world.Environment.Step(message, isBefore: true);
        }

        Run(Incarnation, () =>
        {
            send();
            world.Environment.Step(message, isBefore: false);
        });
    }

    private void Run(int incarnation, Action action)
    {
        if (_held is not null)
        {
            _held.Add(() => Run(incarnation, action));
        }
        else if (Running && Incarnation == incarnation)
        {
            action();
        }
    }
}

/// <summary>A request to the tree or to a database.</summary>
/// <param name="Server">Its receiver.</param>
/// <param name="Label">Its text in a trace.</param>
/// <param name="Execute">Runs there.</param>
/// <param name="Describe">Returns the text of the answer.</param>
/// <param name="IsRead">Whether it changes nothing.</param>
internal sealed record Request<T>(
    ModelProcess Server, string Label, Func<T> Execute, Func<T, string> Describe, bool IsRead = false);

/// <summary>The result of a request. Without an answer, it may have been executed or not.</summary>
internal readonly record struct Reply<T>(bool IsAnswered, T Value);
