using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Core.Tests.Zab;

/// <summary>One peer with its disk and application. The test plays the role of all other servers. Messages and writes of the peer are returned as text.</summary>
internal sealed class ZabProbe : ReplicaHarness
{
    private readonly Dictionary<int, (long Channel, long Sequence)> _channels = [];
    private readonly List<string> _sent = [];
    private readonly QuorumConfiguration _configuration;
    private readonly ZabOptions _options;
    private long _opened;
    private long _starts;

    public ZabProbe(int self, QuorumConfiguration configuration, ZabOptions? options = null)
    {
        Self = new ServerId(self);
        _configuration = configuration;
        _options = TestOptions.Complete(options);

        // All servers know the identity, and none has lost data. Tests of founding use a whole network.
        (Disk.Image.HistoryId, Disk.Image.EmptyReason) = (_options.NewHistoryId, EmptyReason.NothingToRecover);
    }

    public ZabProbe(int self, int servers, ZabOptions? options = null)
        : this(self, ZabNetwork.Majority(servers), options)
    {
    }

    public ServerId Self { get; }

    public FakeDisk Disk { get; } = new();

    public FakeApplication Application { get; private set; } = new();

    public ZabPeer Peer { get; private set; } = null!;

    public long Time { get; private set; } = 1_000;

    /// <summary>The disk effects of the last input, in order.</summary>
    public List<string> Writes { get; } = [];

    public List<string> Faults { get; } = [];

    public List<ZabEffect.ReadLog> Reads { get; } = [];

    public string LastReason { get; private set; } = "";

    public bool FailedToLead { get; private set; }

    public ZabEffect.RoleChanged Changed { get; private set; } = null!;

    public ZabEffect.VotersAwaited? Awaited { get; private set; }

    /// <summary>All messages that the peer has sent.</summary>
    public List<ZabMessage> Messages { get; } = [];

    public bool IsCopy { get; set; }

    public int Restarts { get; private set; }

    public string State => $"{Peer.Role}/{Peer.Phase}";

    /// <summary>The messages sent since the last call, as "to: message".</summary>
    public string[] TakeSent()
    {
        string[] sent = [.. _sent];
        _sent.Clear();
        return sent;
    }

    public ZabProbe Start(int recent = int.MaxValue)
    {
        var history = Disk.Recover(recent);
        Application = new FakeApplication();
        Application.Load(Disk);
        Peer = new ZabPeer(Self, _configuration, _options, history, Application, ++_starts << 20)
        {
            IsCopy = () => IsCopy,
        };
        return this;
    }

    public ZabProbe Seed(int epoch, params Txn[] log)
    {
        Disk.Seed(new Epoch(epoch), log);
        return this;
    }

    public ZabProbe Step(ZabInput input) => Call(effects => Peer.Step(input, new Now(Time, Time), effects));

    /// <summary>Advances the time without a tick.</summary>
    public ZabProbe Stall(long ms)
    {
        Time += ms;
        return this;
    }

    /// <summary>Calls a method of the peer, and carries out its effects.</summary>
    public ZabProbe Call(Action<List<Effect>> method)
    {
        Writes.Clear();
        var effects = new List<Effect>();
        method(effects);
        CarryOut(effects);
        return this;
    }

    public ZabProbe Elect(int leader) => Step(new ZabInput.Elected(new ServerId(leader)));

    /// <summary>Makes this server the elected leader of empty learners, and runs until it is in Broadcast. Its messages are discarded.</summary>
    public ZabProbe Lead(params int[] with)
    {
        Start().Elect(Peer.Self.Value);
        foreach (var learner in with)
        {
            Join(learner, accepted: 0);
        }

        FlushAll();
        foreach (var learner in with)
        {
            Receive(learner, new ZabMessage.AckEpoch(Epoch.None, Zxid.Zero, Zxid.Zero, true)).FlushAll();
        }

        foreach (var learner in with)
        {
            Receive(learner, new ZabMessage.AckNewLeader(Zxid.Zero));
        }

        Assert.Equal("Leading/Broadcast", State);
        TakeSent();
        return this;
    }

    /// <summary>Opens a channel from a learner, which the test plays.</summary>
    public ZabProbe Join(
        int learner, int accepted, bool observer = false, bool witness = false, HistoryOrigin? origin = null)
    {
        origin ??= new HistoryOrigin(Peer.HistoryId, HasTransactions: accepted > 0, EmptyReason.NothingToRecover);
        return Join(learner, new ZabMessage.FollowerInfo(new Epoch(accepted), observer, origin.Value, witness));
    }

    public ZabProbe Join(int learner, ZabMessage first)
    {
        _channels[learner] = (ZabChannel.NumberOf(new ServerId(learner), Self, ++_opened), 0);
        return Receive(learner, first);
    }

    /// <summary>The channel and number of a peer's next message.</summary>
    public (long Channel, long Sequence) NextOf(int peer) => _channels[peer];

    /// <summary>Delivers a message of a peer. An AckEpoch without an epoch promises the one that this leader has chosen.</summary>
    public ZabProbe Receive(int from, ZabMessage message)
    {
        if (message is ZabMessage.AckEpoch { Promised.Value: 0 } promise)
        {
            message = promise with { Promised = Peer.AcceptedEpoch };
        }

        var (channel, sequence) = _channels[from];
        _channels[from] = (channel, sequence + 1);
        return Step(new ZabInput.MessageReceived(new ServerId(from), new ZabEnvelope(channel, sequence, message)));
    }

    public ZabProbe Receive(int from, params ZabMessage[] messages)
    {
        foreach (var message in messages)
        {
            Receive(from, message);
        }

        return this;
    }

    /// <summary>Makes the next disk effects durable and confirms them.</summary>
    public ZabProbe Flush(int effects = int.MaxValue) => Disk.Flush(effects) is { } token ? Step(new ZabInput.Persisted(token)) : this;

    /// <summary>Flushes until no effect is waiting.</summary>
    public ZabProbe FlushAll()
    {
        while (Disk.Waiting > 0)
        {
            Flush();
        }

        return this;
    }

    public ZabProbe Disconnect(int peer) => Step(new ZabInput.PeerLost(new ServerId(peer)));

    /// <summary>Answers a log read.</summary>
    public ZabProbe CompleteRead(IReadOnlyList<Txn>? txns)
    {
        var read = Reads[0];
        Reads.RemoveAt(0);
        return Step(new ZabInput.LogRead(read.RequestId, txns));
    }

    /// <summary>Answers all log reads from the disk.</summary>
    public ZabProbe CompleteAllReads()
    {
        while (Reads.Count > 0)
        {
            CompleteRead(Disk.Image.Read(Reads[0].After, Reads[0].UpTo, Reads[0].MaxBytes));
        }

        return this;
    }

    /// <summary>Advances the time, with a tick at every deadline.</summary>
    public ZabProbe Wait(long ms)
    {
        for (var end = Time + ms; Time < end;)
        {
            Time = Math.Min(end, Math.Max(Time + 1, Peer.NextDeadline ?? end));
            Step(new ZabInput.Tick());
        }

        return this;
    }

    public ZabProbe BeginConfirmation()
    {
        var effects = new List<Effect>();
        Peer.BeginConfirmation(effects);
        CarryOut(effects);
        return this;
    }

    public ZabProbe Propose(params string[] texts)
    {
        foreach (var text in texts)
        {
            Peer.Propose(TxnKind.Application, Encoding.UTF8.GetBytes(text));
        }

        var effects = new List<Effect>();
        Peer.Flush(new Now(Time, Time), effects);
        CarryOut(effects);
        return this;
    }

    public static string Name(Zxid zxid) => $"{zxid.Epoch}.{zxid.Counter}";

    /// <summary>Formats a message in the terms of the protocol.</summary>
    public static string Name(ZabMessage message) => message switch
    {
        ZabMessage.FollowerInfo m => $"{(m.Observer ? "OBSERVERINFO" : "FOLLOWERINFO")} {m.AcceptedEpoch}",
        ZabMessage.LeaderInfo m => $"LEADERINFO {m.NewEpoch}",
        ZabMessage.AckEpoch m => $"ACKEPOCH {m.CurrentEpoch} {Name(m.OldestZxid)}..{Name(m.LastZxid)}{(m.NewlyAccepted ? "" : " again")}",
        ZabMessage.SyncDiff m => $"DIFF to {Name(m.UpTo)}",
        ZabMessage.SyncTruncate m => $"TRUNC to {Name(m.KeepUpTo)}",
        ZabMessage.SyncSnapshot m => $"SNAP at {Name(m.Zxid)}",
        ZabMessage.SnapshotChunk m => $"CHUNK {m.Index}{(m.Last ? " last" : "")}",
        ZabMessage.SnapshotChunkReceived m => $"CHUNK RECEIVED {m.Index}",
        ZabMessage.NewLeader m => $"NEWLEADER {m.Epoch} at {Name(m.LastZxid)}",
        ZabMessage.AckNewLeader m => $"ACK NEWLEADER at {Name(m.LastZxid)}",
        ZabMessage.UpToDate m => $"UPTODATE at {Name(m.Committed)}",
        ZabMessage.Proposals m => $"PROPOSAL {Names(m.Txns)}",
        ZabMessage.Ack m => $"ACK {Name(m.UpTo)}",
        ZabMessage.Commit m => $"COMMIT {Name(m.UpTo)}",
        ZabMessage.Ping => "PING",
        ZabMessage.Pong => "PONG",
        ZabMessage.HistoryRequest m => $"HISTORY after {Name(m.After)}",
        ZabMessage.HistoryPart m => $"PART after {Name(m.Common)}: {(m.Txns.Count == 0 ? "nothing" : Names(m.Txns))}",
        ZabMessage.ConfirmLeadership m => $"CONFIRM {m.Round}",
        ZabMessage.LeadershipConfirmed m => $"CONFIRMED {m.Round}",
        ZabMessage.Application m => $"APPLICATION {Encoding.UTF8.GetString(m.Payload.Span)}",
        ZabMessage.HistoryInfo => "IDENTITY",
        ZabMessage.LossInfo m => $"LOSS {m.Loss.Epoch}",
        ZabMessage.Leaving => "LEAVING",
        _ => message.GetType().Name,
    };

    private static string Names(IReadOnlyList<Txn> txns) =>
        txns.Count == 1 ? Name(txns[0].Zxid) : $"{Name(txns[0].Zxid)}..{Name(txns[^1].Zxid)}";

    private void CarryOut(List<Effect> effects)
    {
        var peer = Peer;
        foreach (var effect in effects.TakeWhile(_ => peer == Peer))
        {
            Execute(effect);
        }
    }

    protected override void Send(ServerId to, ZabEnvelope envelope)
    {
        Messages.Add(envelope.Message);
        _sent.Add($"{to}: {Name(envelope.Message)}");
        if (envelope is { Sequence: 0, Message: ZabMessage.FollowerInfo })
        {
            _channels[to.Value] = (envelope.Channel, 0);
        }
    }

    protected override void Write(ZabEffect effect)
    {
        Writes.Add(Name(effect));
        Disk.Accept(effect);
    }

    protected override void ReadLog(ZabEffect.ReadLog read) => Reads.Add(read);

    protected override void OnRoleChanged(ZabEffect.RoleChanged changed) =>
        (Changed, LastReason, FailedToLead) = (changed, changed.Reason, changed.FailedToLead);

    protected override void OnVotersAwaited(ZabEffect.VotersAwaited awaited) => Awaited = awaited;

    protected override void OnPeerAtFault(ServerId peer, string problem) => Faults.Add($"{peer}: {problem}");

    protected override void Restart(string reason)
    {
        Restarts++;
        Disk.Flush();
        Disk.Crash(0);
        Start();
    }

    private static string Name(ZabEffect effect) => effect switch
    {
        ZabEffect.Append e => $"append {Names(e.Txns)}",
        ZabEffect.TruncateLog e => $"cut after {Name(e.KeepUpTo)}",
        ZabEffect.WriteAcceptedEpoch e => $"accept {e.Epoch}",
        ZabEffect.WriteCurrentEpoch e => $"enter {e.Epoch}",
        ZabEffect.WriteHistoryId e => $"identity {e.Id}",
        ZabEffect.WriteLoss e => $"loss {e.Loss.Epoch} {e.Loss.Stage}",
        ZabEffect.BeginSnapshotInstall e => $"begin state at {Name(e.Zxid)}",
        ZabEffect.SnapshotInstallChunk => "part of state",
        ZabEffect.CommitSnapshotInstall e => $"install state at {Name(e.Zxid)}",
        ZabEffect.AbandonSnapshotInstall => "abandon state",
        _ => throw new InvalidOperationException($"{effect}"),
    };
}
