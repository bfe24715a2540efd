using System.Buffers;
using System.Net;
using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Silo.Hosting;

/// <summary>
/// Runs two leaderships of three replicas in memory, so that the runtime loads and compiles its code.
/// Otherwise a server does that while clients wait, when it first leads. It shares no state with the server.
/// </summary>
internal sealed class LeaderCodeWarmUp
{
    /// <summary>The start of a server needs the processors first.</summary>
    private static readonly TimeSpan _delay = TimeSpan.FromSeconds(1);

    private readonly Queue<(int Server, ReplicaInput Input)> _inputs = new();
    private readonly ReplicaCore[] _cores;
    private long _now;
    private int _replies;

    private LeaderCodeWarmUp()
    {
        ServerId[] ids = [new(1), new(2), new(3)];
        var quorum = new QuorumConfiguration(Zxid.Zero, ids.Select(id => new Member(id, MemberRole.Participant)));
        var options = new ReplicaOptions
        {
            Secret = new byte[32],
            Zab = ShippedOptions.Zab with { NewHistoryId = new HistoryId(1) },
        };
        var empty = new RecoveredHistory(default, default, Zxid.Zero, Zxid.Zero, []);
        _cores = [.. ids.Select(id => new ReplicaCore(id, quorum, options, empty, new ReplicaState(), 1, id.Value))];
    }

    /// <summary>Runs on the thread pool, a second from now.</summary>
    public static void Begin() => _ = Task.Delay(_delay).ContinueWith(static _ => Run(), TaskScheduler.Default);

    /// <returns>The number of replies to the three clients: one for each connect, and one for each write.</returns>
    public static int Run()
    {
        var ensemble = new LeaderCodeWarmUp();
        var client = new ConnectionId(1);
        var connect = Frames(client, w => new ConnectRequest(0, 0, 10_000, 0, new byte[16], false).Write(w));
        var write = Frames(client, w =>
        {
            new RequestHeader(1, OpCode.SetData).Write(w);
            new SetDataRequest("/"u8, "x"u8, false, -1).Write(w);
        });
        ensemble.StepAll(Elected(1));
        ensemble.StepAll(new ReplicaInput.ConnectionOpened(client, IPAddress.Loopback), connect);
        ensemble.StepAll(write, new ReplicaInput.Zab(new ZabInput.StepDown("a warm-up")));

        // Server 1 has logged its own client's write, so it has the longest history.
        ensemble.StepAll(Elected(1));
        ensemble.StepAll(new ReplicaInput.Tick());
        return ensemble._replies;
    }

    private static ReplicaInput.Zab Elected(int leader) => new(new ZabInput.Elected(new ServerId(leader)));

    private static ReplicaInput.ClientFrames Frames(ConnectionId client, Action<JuteWriter> write)
    {
        var frame = new ArrayBufferWriter<byte>();
        write(new JuteWriter(frame));
        return new ReplicaInput.ClientFrames(client, [frame.WrittenMemory]);
    }

    /// <summary>Passes inputs to all replicas, and runs until no message or disk write is left.</summary>
    private void StepAll(params ReplicaInput[] inputs)
    {
        _now += 300;
        foreach (var input in inputs)
        {
            for (var server = 1; server <= _cores.Length; server++)
            {
                _inputs.Enqueue((server, input));
            }
        }

        while (_inputs.TryDequeue(out var next))
        {
            List<Effect> effects = [];
            _cores[next.Server - 1].Step(next.Input, new Now(_now, _now), effects);
            effects.ForEach(effect => CarryOut(next.Server, effect));
        }
    }

    private void CarryOut(int server, Effect effect)
    {
        _replies += effect is ReplicaEffect.SendToClient ? 1 : 0;
        ZabInput? result = effect switch
        {
            ZabEffect.Send send => new ZabInput.MessageReceived(new ServerId(server), send.Envelope),
            ZabEffect.Append append => new ZabInput.Persisted(append.Token),
            ZabEffect.TruncateLog truncate => new ZabInput.Persisted(truncate.Token),
            ZabEffect.WriteAcceptedEpoch accepted => new ZabInput.Persisted(accepted.Token),
            ZabEffect.WriteCurrentEpoch current => new ZabInput.Persisted(current.Token),
            ZabEffect.WriteHistoryId id => new ZabInput.Persisted(id.Token),
            _ => null,
        };
        if (result is not null)
        {
            _inputs.Enqueue(((effect as ZabEffect.Send)?.To.Value ?? server, new ReplicaInput.Zab(result)));
        }
    }
}
