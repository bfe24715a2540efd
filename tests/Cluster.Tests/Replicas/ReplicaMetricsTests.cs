using System.Buffers;
using System.Diagnostics.Metrics;
using System.Net;
using GrainKeeper.Common;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Grains.Replica;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Cluster.Tests.Replicas;

/// <summary>Tests the metrics that a server collects about its replica.</summary>
public sealed class ReplicaMetricsTests
{
    private const string Tree = "counted";

    [Fact]
    public void Commit_metric_does_not_count_replayed_commits_again_after_a_restart()
    {
        var counted = 0L;
        using var listener = new MeterListener();
        listener.InstrumentPublished = (instrument, l) =>
        {
            if (instrument.Meter.Name == GrainKeeperMetrics.MeterName && instrument.Name == "grainkeeper.commits")
            {
                l.EnableMeasurementEvents(instrument);
            }
        };
        listener.SetMeasurementEventCallback<long>((_, value, tags, _) => counted = tags.Length == 1 && tags[0].Value is Tree ? value : counted);
        listener.Start();

        var log = new List<Txn>();
        var first = new SingleReplica(log);
        first.Sample();
        first.Lead();
        first.Sample();
        listener.RecordObservableInstruments();
        Assert.Equal(log.Count, counted);
        Assert.NotEqual(0, counted);

        var second = new SingleReplica(log);
        var before = log.Count;
        second.Sample();
        second.Lead();
        second.Sample();
        listener.RecordObservableInstruments();
        Assert.Equal(log.Count, counted);
        Assert.True(log.Count > before, "the new epoch has transactions of its own");
    }

    [Fact]
    public void Replica_of_a_server_with_1_GB_may_send_replies_of_64_MB()
    {
        var replica = new SingleReplica([], new ServerLimits { Heap = 1L << 30 });
        replica.Sample();
        Assert.InRange(Assert.Single(replica.Inputs.OfType<ReplicaInput.ReplyMemoryChanged>()).Bytes, 63 << 20, 64 << 20);
    }

    /// <summary>The replica of a standalone server, with a list instead of a disk.</summary>
    private sealed class SingleReplica
    {
        private static readonly QuorumConfiguration _alone = new(Zxid.Zero, [new Member(new ServerId(1), MemberRole.Participant)]);
        private readonly ReplicaMetrics _replicaMetrics;
        private readonly ReplicaCore _core;
        private readonly List<Txn> _log;
        private long _now = 1;

        public SingleReplica(List<Txn> log, ServerLimits? limits = null)
        {
            _log = log;
            limits ??= new ServerLimits();
            var clients = new ClientMemoryLimiter(limits, NullLogger<ClientMemoryLimiter>.Instance);
            _replicaMetrics = new ReplicaMetrics(Tree, clients, new DataCapacity.Tree(new DataCapacity(limits), clients, new ServerId(1), static () => _alone, Post));
            var last = log.Count > 0 ? log[^1].Zxid : Zxid.Zero;
            var options = new ReplicaOptions
            {
                Secret = "0123456789abcdef"u8.ToArray(),
                Zab = new() { NewHistoryId = new HistoryId(1) },
            };
            var state = new ReplicaState();
            log.ForEach(state.Replay);
            _core = new ReplicaCore(new ServerId(1), _alone, options, new RecoveredHistory(last.Epoch, last.Epoch, last, Zxid.Zero, [.. log]), state, 1L << 20, seed: 1);
        }

        /// <summary>The inputs that the host has posted.</summary>
        public List<ReplicaInput> Inputs { get; } = [];

        public void Lead()
        {
            // Opening a session is a transaction.
            var hello = new ArrayBufferWriter<byte>();
            new ConnectRequest(0, 0, 10_000, 0, new byte[16], null).Write(new JuteWriter(hello));
            var client = new ConnectionId(1);
            var inputs = new Queue<ReplicaInput>(
            [
                new ReplicaInput.Zab(new ZabInput.Elected(new ServerId(1))), new ReplicaInput.ConnectionOpened(client, IPAddress.Loopback), new ReplicaInput.ClientFrames(client, [hello.WrittenMemory]),
            ]);
            while (inputs.TryDequeue(out var input))
            {
                var effects = new List<Effect>();
                _core.Step(input, new Now(++_now, _now), effects);
                foreach (var effect in effects)
                {
                    if (effect is ZabEffect.Append append)
                    {
                        _log.AddRange(append.Txns);
                    }

                    if (TokenOf(effect) is { } token)
                    {
                        inputs.Enqueue(new ReplicaInput.Zab(new ZabInput.Persisted(token)));
                    }
                }
            }
        }

        private static long? TokenOf(Effect effect) => effect switch
        {
            ZabEffect.Append e => e.Token,
            ZabEffect.WriteAcceptedEpoch e => e.Token,
            ZabEffect.WriteCurrentEpoch e => e.Token,
            _ => null,
        };

        private bool Post(ReplicaInput input)
        {
            Inputs.Add(input);
            return true;
        }

        // The metrics are sampled once per second.
        public void Sample() => _replicaMetrics.Sample(_core, storage: null, _now += 1_000);
    }
}
