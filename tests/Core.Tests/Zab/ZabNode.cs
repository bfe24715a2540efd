using System.Buffers;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>One server of a <see cref="ZabNetwork"/>: a peer with a fake disk and a fake application.</summary>
internal sealed class ZabNode : ReplicaHarness
{
    private readonly ZabNetwork _network;
    private readonly QuorumConfiguration _initial;
    private readonly ZabOptions _options;
    private long _incarnation;

    public ZabNode(ZabNetwork network, ServerId id, QuorumConfiguration initial, ZabOptions options)
    {
        _network = network;
        Id = id;
        _initial = initial;
        _options = options;
        NewHistoryId = new HistoryId(id.Value + 1L).WithOriginal(options.NewHistoryId.IsOriginal);
    }

    public ServerId Id { get; }

    public FakeDisk Disk { get; } = new();

    public FakeApplication Application { get; private set; } = new();

    public ZabPeer Peer { get; private set; } = null!;

    public bool IsUp { get; private set; }

    public HistoryId NewHistoryId { get; set; }

    /// <inheritdoc cref="FakeApplication.ClientsAt"/>
    public IReadOnlyList<int>? ClientsAt { get; set; }

    public int RecentOnStart { get; set; } = int.MaxValue;

    /// <summary>Log reads that wait until the disk is flushed.</summary>
    public Queue<ZabEffect.ReadLog> Reads { get; } = new();

    public List<ZabEffect> Effects { get; } = [];

    public List<string> Reasons { get; } = [];

    /// <summary>The protocol violations of peers that this server has reported.</summary>
    public List<string> Faults { get; } = [];

    public IReadOnlyList<StoredRival> StoredRivals { get; set; } = [];

    public int Restarts { get; private set; }

    public void Start()
    {
        Assert.False(IsUp);
        IsUp = true;
        var history = Disk.Recover(RecentOnStart) with { Rivals = StoredRivals };
        Application = new FakeApplication { ClientsAt = ClientsAt };
        Application.Load(Disk);
        Application.OnDeliver = (before, txn) => _network.OnDelivered(this, before, txn);
        Application.OnRole = (role, phase) => _network.OnRole(this, role, phase);
        // The newest configuration according to the log. The fake state does not record which configurations are committed.
        var configuration = Application.Configuration is { } last && last.Version <= Disk.Image.LogStart ? last : _initial;
        var options = _options with { NewHistoryId = NewHistoryId };
        Peer = new ZabPeer(Id, configuration, options, history, Application, ++_incarnation << 20);
    }

    public void Crash(int survivingEffects)
    {
        Assert.True(IsUp);
        IsUp = false;
        Disk.Crash(survivingEffects);
        Reads.Clear();
    }

    public void Step(ZabInput input)
    {
        var effects = new List<Effect>();
        Peer.Step(input, _network.Now, effects);
        CarryOut(effects);
        _network.AfterStep(this);
    }

    public Zxid Propose(string text) => Propose(TxnKind.Application, Encoding.UTF8.GetBytes(text));

    public Zxid Propose(TxnKind kind, byte[] payload)
    {
        var zxid = Queue(kind, payload);
        Flush();
        return zxid;
    }

    public Zxid Queue(TxnKind kind, byte[] payload)
    {
        var expected = Peer.NextZxid;
        var zxid = Peer.Propose(kind, payload);
        Assert.Equal(expected, zxid);
        _network.OnProposed(this, new Txn(zxid, kind, payload));
        return zxid;
    }

    public void Flush()
    {
        var effects = new List<Effect>();
        Peer.Flush(_network.Now, effects);
        CarryOut(effects);
    }

    public void SendApplication(ServerId to, string text)
    {
        var effects = new List<Effect>();
        Peer.SendApplication(to, Encoding.UTF8.GetBytes(text), effects);
        CarryOut(effects);
    }

    public void FlushDisk(int effects = int.MaxValue)
    {
        if (Disk.Flush(effects) is { } token)
        {
            Step(new ZabInput.Persisted(token));
        }

        while (IsUp && Reads.TryDequeue(out var read))
        {
            Step(new ZabInput.LogRead(read.RequestId, Disk.Image.Read(read.After, read.UpTo, read.MaxBytes)));
        }
    }

    /// <summary>Whether the log or the memory contains the transaction, durable or not.</summary>
    public bool Holds(Txn txn) => Application.Applied.Exists(t => FakeDisk.Same(t, txn)) || InWindow(txn);

    private bool InWindow(Txn txn)
    {
        var window = Peer.History.RecentLog;
        var index = window.IndexAfter(new Zxid(txn.Zxid.Value - 1));
        return txn.Zxid > window.Before && index < window.Count && FakeDisk.Same(window[index], txn);
    }

    private void CarryOut(List<Effect> effects)
    {
        var peer = Peer;
        foreach (var effect in effects.TakeWhile(_ => peer == Peer))
        {
            Effects.Add((ZabEffect)effect);
            Execute(effect);
        }
    }

    protected override void Send(ServerId to, ZabEnvelope envelope) => _network.Send(Id, to, Encode(envelope));

    protected override void Write(ZabEffect effect) => Disk.Accept(effect);

    protected override void ReadLog(ZabEffect.ReadLog read) => Reads.Enqueue(read);

    protected override void OnRoleChanged(ZabEffect.RoleChanged changed) => Reasons.Add(changed.Reason);

    protected override void OnPeerAtFault(ServerId peer, string problem) => Faults.Add($"{peer}: {problem}");

    protected override void Restart(string reason)
    {
        Restarts++;
        Disk.Flush();
        Crash(0);
        Start();
    }

    private static byte[] Encode(ZabEnvelope envelope)
    {
        var output = new ArrayBufferWriter<byte>();
        ZabEnvelopeCodec.Encode(output, envelope);
        return output.WrittenSpan.ToArray();
    }
}
