using System.Buffers;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>A state machine that only keeps the list of applied transactions. Its snapshots are fuzzy like the real ones.</summary>
internal sealed class FakeApplication : IZabApplication
{
    public List<Txn> Applied { get; private set; } = [];

    public Zxid LastApplied { get; private set; }

    public QuorumConfiguration? Configuration { get; private set; }

    /// <summary>The transactions delivered since the start, in order.</summary>
    public List<Txn> Delivered { get; } = [];

    public List<string> Events { get; } = [];

    public bool RefusesSlices { get; set; }

    public Action<Zxid, Txn>? OnDeliver { get; set; }

    public Action<ReplicaRole, ZabPhase>? OnRole { get; set; }

    public Action<ServerId, string, List<Effect>>? OnMessage { get; set; }

    public int Restores { get; private set; }

    /// <summary>The servers with clients; null for all.</summary>
    public IReadOnlyList<int>? ClientsAt { get; set; }

    public Epoch? RecordedLoss { get; set; }

    public Epoch? ReservedEpoch { get; set; }

    public ulong? StateHash { get; set; }

    public bool IsStateReleased { get; set; }

    public OriginEvidence Evidence { get; set; }

    public Func<bool, Epoch?> EpochAfterLoss { get; set; } = _ => Epoch.None;

    /// <summary>Whether any servers count as a quorum of the list under which the state was written.</summary>
    public bool HasGrown { get; set; }

    public bool WasQuorum(IReadOnlyCollection<ServerId> servers) => HasGrown;

    public OriginEvidence FindEvidence() => Evidence;

    public Epoch? FindEpochAfterLoss(bool isStated) => EpochAfterLoss(isStated);

    public IStateReader OpenWitnessState()
    {
        Events.Add("state for a witness");
        return OpenState();
    }

    public void Load(FakeDisk disk)
    {
        Applied = [.. disk.Snapshot];
        LastApplied = disk.Image.LogStart;
        Configuration = ConfigurationOf(Applied);
        foreach (var txn in disk.Log)
        {
            Apply(txn);
        }
    }

    public void Deliver(Txn txn, Now now, List<Effect> effects)
    {
        var before = LastApplied;
        Assert.True(before.IsDirectlyBefore(txn.Zxid), $"{txn.Zxid} delivered after {before}");
        Apply(txn);
        Delivered.Add(txn);
        OnDeliver?.Invoke(before, txn);
    }

    public void RoleChanged(ReplicaRole role, ZabPhase phase, ServerId? leader, Now now, List<Effect> effects)
    {
        Events.Add($"{role}/{phase}");
        OnRole?.Invoke(role, phase);
    }

    public void MessageReceived(ServerId from, ReadOnlyMemory<byte> payload, Now now, List<Effect> effects)
    {
        var text = Encoding.UTF8.GetString(payload.Span);
        Events.Add($"message of {from}: {text}");
        OnMessage?.Invoke(from, text, effects);
    }

    public void LearnerJoined(ServerId learner, Now now, List<Effect> effects) => Events.Add($"joined {learner}");

    public void LearnerLost(ServerId learner, Now now, List<Effect> effects) => Events.Add($"lost {learner}");

    public bool HasClientsAt(ServerId learner) => ClientsAt?.Contains(learner.Value) != false;

    public bool HasRecordedLoss(Epoch epoch) => epoch == RecordedLoss;

    public bool MayPromise(Epoch epoch) => epoch != ReservedEpoch;

    public IStateReader OpenState() => new Reader(this);

    public IStateWriter BeginRestore() => new Writer(this);

    private static QuorumConfiguration? ConfigurationOf(List<Txn> txns) =>
        txns.FindLast(t => t.Kind == TxnKind.Reconfiguration) is { } txn ? Read(txn) : null;

    private static QuorumConfiguration Read(Txn txn) =>
        new(txn.Zxid, QuorumConfigurationCodec.Decode(txn.Payload.Span, out _).Members);

    private void Apply(Txn txn)
    {
        // After a fuzzy snapshot the transaction may already be in the state.
        var known = Applied.FindIndex(t => t.Zxid == txn.Zxid);
        if (known >= 0)
        {
            Assert.True(FakeDisk.Same(Applied[known], txn), $"{txn.Zxid} was applied with other bytes");
        }
        else
        {
            Applied.Add(txn);
        }

        LastApplied = txn.Zxid;
        Configuration = txn.Kind == TxnKind.Reconfiguration ? Read(txn) : Configuration;
    }

    /// <summary>Reads the live list, so that the snapshot also contains transactions applied in the meantime.</summary>
    private sealed class Reader(FakeApplication application) : IStateReader
    {
        private readonly List<Txn> _source = application.Applied;
        private int _next;

        public Zxid Zxid { get; } = application.LastApplied;

        public bool ReadNext(IBufferWriter<byte> output, int targetBytes)
        {
            for (var written = 0; _next < _source.Count && written < targetBytes; _next++)
            {
                TxnText.Write(output, _source[_next]);
                written += 13 + _source[_next].Payload.Length;
            }

            return _next < _source.Count;
        }
    }

    private sealed class Writer(FakeApplication application) : IStateWriter
    {
        private readonly List<byte> _bytes = [];

        public void Write(ReadOnlySpan<byte> slice) =>
            _bytes.AddRange(application.RefusesSlices ? throw new FormatException("unreadable") : slice);

        public void Complete(Zxid zxid)
        {
            var txns = TxnText.ReadAll([.. _bytes]);
            application.Applied = txns;
            application.LastApplied = zxid;
            application.Configuration = ConfigurationOf(txns);
            application.Restores++;
        }
    }
}
