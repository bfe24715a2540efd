using System.Reflection;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using GrainKeeper.Simulation.Clients;

namespace GrainKeeper.Simulation.Pairs;

/// <summary>
/// A simulated session behind the interface of the .NET client, so that the library's own code can use it. Tasks
/// complete on the simulation's thread and their continuations run at once, so runs stay deterministic.
/// </summary>
public sealed class LibrarySession : PairSession
{
    private static readonly Chroot _root = new(string.Empty);

    private readonly Queue<Call> _calls = new();
    private readonly int _thread = Environment.CurrentManagedThreadId;
    private Call? _sent;

    /// <summary>Creates a session that is not connected.</summary>
    public LibrarySession(int tree, PairSimulation world, SimRandom random)
        : base(tree, world, random) => Client = CreateClient(null);

    private delegate void ReplyHandler(ErrorCode error, ref JuteReader body);

    /// <summary>A client that gets a new session after an expiry. It has only the operations of transactions.</summary>
    public IGrainKeeperClient Client { get; }

    /// <summary>The number of sessions that have ended.</summary>
    public int Generation { get; private set; }

    /// <inheritdoc/>
    protected override long ThinkTime => 0;

    /// <summary>Creates a client.</summary>
    /// <param name="generation">The only session that it uses; null for any.</param>
    public IGrainKeeperClient CreateClient(int? generation)
    {
        var client = DispatchProxy.Create<IGrainKeeperClient, ClientProxy>();
        (((ClientProxy)client).Session, ((ClientProxy)client).Generation) = (this, generation);
        return client;
    }

    /// <summary>Abandons the session, and never answers its calls.</summary>
    public void Abandon()
    {
        _calls.Clear();
        _sent = null;
        Restart();
    }

    /// <inheritdoc/>
    protected override ClientRequest? Next() => _calls.TryDequeue(out _sent) ? _sent.Request : null;

    /// <inheritdoc/>
    protected override void Expired()
    {
        Generation++;
        var calls = _calls.ToList();
        _calls.Clear();
        foreach (var call in calls)
        {
            var body = new JuteReader([]);
            call.Complete(ErrorCode.SessionExpired, ref body);
        }
    }

    /// <inheritdoc/>
    protected override void Answered(ClientRequest request, ReplyHeader header, ref JuteReader body)
    {
        (var call, _sent) = (_sent, null);
        call?.Complete(header.Error, ref body);
    }

    /// <inheritdoc/>
    protected override void Disconnected()
    {
        (var call, _sent) = (_sent, null);
        var nothing = new JuteReader([]);
        call?.Complete(ErrorCode.ConnectionLoss, ref nothing);
    }

    private static MultiResult ReadMulti(ref JuteReader body) => ReplyBodies.Multi(ref body, _root);

    private static CreatedNode ReadCreated(ref JuteReader body) => ReplyBodies.Created(ref body, _root);

    private static Stat? ReadStat(ref JuteReader body) => ReplyBodies.Stat(ref body);

    private Task Invoke(string method, object?[] arguments, int? generation)
    {
        var path = arguments[0] is string text ? _root.ToServer(text) : [];
        var isLinearizable = arguments.Contains(ReadConsistency.Linearizable);
        return (method, arguments) switch
        {
            (nameof(Client.GetDataAsync), _) =>
                Send(OpCode.GetData, RequestBodies.PathWatch(path, false), ReplyBodies.Data),
            (nameof(Client.ExistsAsync), _) => Send(OpCode.Exists, RequestBodies.PathWatch(path, false), ReadStat),
            (nameof(Client.GetNodeAsync), _) => Send(OpCode.GetNode, RequestBodies.Path(path), ReplyBodies.Node),
            (nameof(Client.GetChildrenPageAsync), [_, var after, int limit, ..]) => Send(
                OpCode.GetChildrenPage,
                RequestBodies.Page(path, null, (string?)after, limit),
                ReplyBodies.ChildrenPage),
            (nameof(Client.ReadManyAsync), [IReadOnlyList<TreeRead> reads, ..]) =>
                Send(OpCode.MultiRead, RequestBodies.Reads(reads, _root), ReplyBodies.Reads),
            (nameof(Client.MultiAsync), [IReadOnlyList<TreeOperation> operations, ..]) =>
                Send(OpCode.Multi, RequestBodies.Multi(operations, _root), ReadMulti),
            (nameof(Client.CreateAsync), [_, ReadOnlyMemory<byte> data, CreateMode mode, ..]) =>
                Send(OpCode.Create2, RequestBodies.Create(path, data.Span, mode, AclList.Open, null), ReadCreated),
            (nameof(Client.SetDataAsync), [_, ReadOnlyMemory<byte> data, int version, ..]) =>
                Send(OpCode.SetData, RequestBodies.SetData(path, data.Span, version), ReplyBodies.Stat),
            (nameof(Client.DeleteAsync), [_, int version, ..]) =>
                Send(OpCode.Delete, RequestBodies.PathVersion(path, version), ReplyBodies.Nothing),
            _ => throw new NotSupportedException($"the simulated client lacks {method}"),
        };

        Task<T> Send<T>(OpCode type, ReadOnlyMemory<byte> body, ReplyDecoder<T> decode) => generation < Generation
            ? Task.FromException<T>(GrainKeeperException.Of(ErrorCode.SessionExpired, type.ToString(), null))
            : SendAsync(
                new ClientRequest { Type = type, Body = body, Linearizable = isLinearizable },
                decode,
                (CancellationToken)arguments[^1]!);
    }

    private Task<T> SendAsync<T>(ClientRequest request, ReplyDecoder<T> decode, CancellationToken token)
    {
        if (Environment.CurrentManagedThreadId != _thread)
        {
            throw new InvalidOperationException("the library continues on another thread, so runs cannot be replayed");
        }

        var result = new TaskCompletionSource<T>();
        var registration = token.Register(() => result.TrySetCanceled(token));
        _calls.Enqueue(new Call(request, (ErrorCode error, ref JuteReader body) =>
        {
            registration.Dispose();
            if (error == ErrorCode.Ok || (error, request.Type) is (ErrorCode.NoNode, OpCode.Exists))
            {
                result.TrySetResult(error == ErrorCode.Ok ? decode(ref body) : default!);
            }
            else
            {
                result.TrySetException(GrainKeeperException.Of(error, request.Type.ToString(), null));
            }
        }));
        Continue(0);
        return result.Task;
    }

    private sealed record Call(ClientRequest Request, ReplyHandler Complete);

    /// <summary>Passes the calls of the interface to a session.</summary>
    public class ClientProxy : DispatchProxy
    {
        internal LibrarySession Session { get; set; } = null!;

        internal int? Generation { get; set; }

        /// <inheritdoc/>
        protected override object Invoke(MethodInfo? targetMethod, object?[]? args) =>
            targetMethod!.Name == "get_LastZxid"
                ? Session.LastSeen.Value
                : Session.Invoke(targetMethod.Name, args!, Generation);
    }
}
