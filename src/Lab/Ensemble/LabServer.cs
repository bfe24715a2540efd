using System.Globalization;
using System.Text;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Election.Fast;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Reports;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Server;
using GrainKeeper.Core.Zab;
using GrainKeeper.Lab.Running;
using GrainKeeper.Lab.Traces;
using GrainKeeper.Lab.World;

namespace GrainKeeper.Lab.Ensemble;

/// <summary>A server that records its events in the trace, and crashes when the scenario says so.</summary>
internal sealed class LabServer : VirtualServer
{
    private readonly LabContext _context;
    private readonly LabCoreFactory _setup;
    private readonly VirtualDisk _disk;
    private readonly QuorumCounts _counts;
    private Zxid _committedBefore;
    private string _action = string.Empty;

    internal LabServer(LabContext context, LabCoreFactory setup, ServerId id)
        : this(context, setup, id, new VirtualDisk(context.Loop, context.ForkRandom()))
    {
    }

    private LabServer(LabContext context, LabCoreFactory setup, ServerId id, VirtualDisk disk)
        : base(id, context.Loop, context.Clock, disk, lateness: null)
    {
        (_context, _setup, _disk) = (context, setup, disk);
        Name = id.Value.ToString(CultureInfo.InvariantCulture);
        _counts = new QuorumCounts(id, setup.Configuration);
    }

    public override string Name { get; }

    /// <summary>The status of its replica; null while it is down.</summary>
    internal ReplicaStatus? Status => Replica?.Status;

    /// <summary>All servers, by name.</summary>
    internal required IReadOnlyDictionary<string, LabServer> Servers { get; init; }

    protected override IEnumerable<VirtualServer> Ensemble => Servers.Values;

    internal void Start() => Begin();

    internal void Crash(string text)
    {
        _context.Trace.Crash(Name, text);
        End();
        _context.Network.Ended(this);
    }

    /// <summary>Returns the data of a node on this server; null if the node does not exist.</summary>
    internal string? Read(string path) =>
        Replica is ReplicaCoreAdapter { State: var state } && state.Tree.TryFind(Encoding.UTF8.GetBytes(path), out var node) ? Encoding.UTF8.GetString(node.Data) : null;

    protected override void Starting()
    {
        var image = _disk.Image;
        _context.Trace.Start(Name, image.Last == Zxid.Zero ? "starts, without data" : $"starts, log up to {image.Last}, epoch {image.CurrentEpoch}");
        _context.Network.Started(this);
    }

    protected override IElection MakeElection() => _setup.MakeElection(Id, Incarnation);

    protected override IReplica MakeReplica() => _setup.MakeReplica(Id, _disk.Image, Core);

    protected override void Loaded()
    {
        _committedBefore = Replica!.Status.LastCommitted;
        _counts.Reset();
    }

    protected override void Send(ServerId to, PeerMessage message)
    {
        var target = Servers[$"{to}"];
        var family = message.Election is null ? MessageFamily.Broadcast : MessageFamily.Election;
        var routine = message.Zab is { } envelope && ZabMessageFormatter.IsRoutine(envelope.Message);
        _context.Network.Send(this, target, family, LabelOf(to, message), routine, () =>
        {
            target._counts.Record(Id, message);
            target.Receive(Id, message);
        });
    }

    protected override void Stepped(IReadOnlyList<Effect> effects)
    {
        var status = Replica!.Status;
        if (status is { Role: ReplicaRole.Leading, Phase: ZabPhase.Broadcast } && status.LastCommitted > _committedBefore)
        {
            var acknowledged = _counts.Acknowledged(status.LastCommitted, _disk.Image.Last);
            _context.Trace.Note(Name, NoteKind.Decision, $"commits {status.LastCommitted}: durable on {acknowledged}");
        }

        _committedBefore = status.LastCommitted;
    }

    protected override void Before(Effect effect)
    {
        _action = ActionOf(effect);
        if (CrashIfPlanned(before: true))
        {
            return;
        }

        switch (effect)
        {
            case ElectionEffect.Elected elected:
                var backers = _counts.Voters(Election!.CurrentVote, elected.Round);
                _context.Trace.Note(Name, NoteKind.Count, $"elects {elected.Leader} in round {elected.Round}: backed by {backers}");
                break;
            case ZabEffect.Restart restart:
                _context.Trace.Note(Name, NoteKind.Plain, $"reloads its data from disk: {restart.Reason}");
                break;
            case ZabEffect.RoleChanged changed:
                RecordRole(changed);
                break;
            case ZabEffect when effect is not ZabEffect.Send && _action.Length > 0:
                _context.Trace.Note(Name, NoteKind.Log, _action);
                break;
            default:
                break;
        }
    }

    protected override void After(Effect effect) => CrashIfPlanned(before: false);

    protected override void ElectionStepped() => RecordState();

    protected override void StepReplica(ReplicaInput input)
    {
        base.StepReplica(input);
        RecordState();
    }

    /// <summary>
    /// Runs the action immediately when the replica has just been loaded. All other actions, such as those that follow the result of an election, run as a
    /// separate event, so that a scenario can wait for that result.
    /// </summary>
    protected override void Join(QuorumPeerInput quorumPeerInput, Action action)
    {
        if (quorumPeerInput is QuorumPeerInput.Loaded)
        {
            action();
        }
        else
        {
            _context.Loop.After(0, action);
        }
    }

    private void RecordState()
    {
        if (Replica is null || Election is null)
        {
            return;
        }

        var status = Replica.Status;
        if (Election.State != ReplicaRole.Looking && status.Role == ReplicaRole.Looking)
        {
            // The election has finished, but the replica is notified by a later event at the same virtual time. The state in between is not recorded.
            return;
        }

        var serves = status.Phase == ZabPhase.Broadcast;
        var trace = _context.Trace;
        if (status.Role == ReplicaRole.Looking)
        {
            var vote = Election.CurrentVote.Leader;
            trace.State(Name, "LOOKING", vote == default ? "no vote" : $"votes {vote}", StateMood.Busy);
        }
        else if (status.Role == ReplicaRole.Leading)
        {
            trace.State(Name, "LEADING", serves ? $"epoch {status.CurrentEpoch}" : "no quorum yet", serves ? StateMood.Leading : StateMood.Busy);
        }
        else
        {
            var name = status.Role == ReplicaRole.Following ? "FOLLOWING" : "OBSERVING";
            trace.State(Name, name, serves ? $"{status.Leader}, epoch {status.CurrentEpoch}" : $"joins {status.Leader}", serves ? StateMood.Good : StateMood.Busy);
        }
    }

    private bool IsObserver(ServerId server) => _setup.Configuration.Observers.Contains(server);

    private string LabelOf(ServerId to, PeerMessage message) => message.Election is { } vote
        ? ElectionMessageFormatter.Format(vote)
        : ZabMessageFormatter.Format(message.Zab!.Message, Replica!.Status.Role == ReplicaRole.Leading, IsObserver(Id) || IsObserver(to));

    /// <summary>The text of an action before or after which a scenario can crash the server, as shown in the trace; empty for other effects.</summary>
    private string ActionOf(Effect effect) => effect switch
    {
        ElectionEffect.Send send => $"{LabelOf(send.To, new PeerMessage(send.Message, null))} to {send.To}",
        ZabEffect.Send send => $"{LabelOf(send.To, new PeerMessage(null, send.Envelope))} to {send.To}",
        ZabEffect.Append append => $"forces {string.Join(", ", append.Txns.Take(3).Select(t => ZabMessageFormatter.Format(t)))}{(append.Txns.Count > 3 ? $" and {append.Txns.Count - 3} more" : "")}",
        ZabEffect.TruncateLog truncate => $"truncates its log after {truncate.KeepUpTo}",
        ZabEffect.WriteAcceptedEpoch accepted => $"forces accepted epoch {accepted.Epoch}",
        ZabEffect.WriteCurrentEpoch current => $"forces current epoch {current.Epoch}",
        ZabEffect.CommitSnapshotInstall install => $"forces the snapshot at {install.Zxid}",
        _ => string.Empty,
    };

    private bool CrashIfPlanned(bool before)
    {
        if (Running && _action.Length > 0 && _context.Crashes.ShouldCrash(Name, before, _action))
        {
            Crash($"crashes {(before ? "before" : "after")}: {_action}");
        }

        return !Running;
    }

    private void RecordRole(ZabEffect.RoleChanged changed)
    {
        if (changed.Role == ReplicaRole.Looking)
        {
            _counts.Reset();
            _context.Trace.Note(Name, NoteKind.Plain, $"looks for a leader again: {changed.Reason}");
        }
        else if (changed.Role == ReplicaRole.Leading && changed.Phase == ZabPhase.Synchronization)
        {
            _context.Trace.Note(Name, NoteKind.Count, $"its epoch is accepted by {_counts.Promises()}");
        }
        else if (changed.Role == ReplicaRole.Leading && changed.Phase == ZabPhase.Broadcast)
        {
            _context.Trace.Note(Name, NoteKind.Count, $"epoch {changed.CurrentEpoch} and its history are on {_counts.Synchronized()}: it starts to serve");
        }
    }
}

/// <summary>Creates the cores for a scenario's ensemble.</summary>
internal sealed class LabCoreFactory
{
    private static readonly byte[] Secret = Encoding.ASCII.GetBytes("a secret of the laboratory");

    private readonly int _algorithm;
    private readonly ReplicaOptions _options;

    internal LabCoreFactory(int servers, int observers, int algorithm, bool readOnlyMode)
    {
        _algorithm = algorithm;
        Configuration = new QuorumConfiguration(
            Zxid.Zero,
            Enumerable.Range(1, servers + observers).Select(id => new Member(new ServerId(id), id <= servers ? MemberRole.Participant : MemberRole.Observer)));
        _options = new ReplicaOptions
        {
            Secret = Secret,
            ReadOnlyMode = readOnlyMode,

            // As in a server whose configuration sets the sync timeout. Each round in a picture includes all servers.
            Zab = ShippedOptions.Zab with
            {
                HeartbeatInterval = 500,
                SyncTimeout = 2_000,
                InitTimeout = 5_000,
                LearnsSilence = false,
                ThriftyDelay = 0,
            },
        };
    }

    internal QuorumConfiguration Configuration { get; }

    internal IElection MakeElection(ServerId id, int incarnation) => ElectionFactory.Create(
        _algorithm, id, Configuration, new ElectionOptions { Secret = Secret, ResendMin = 500, ResendMax = 8_000 }, (incarnation * 1_000) + id.Value);

    internal ReplicaCoreAdapter MakeReplica(ServerId id, DiskImage image, int start)
    {
        var history = DiskImageRecovery.Begin(image, image.Log.Count);
        var state = new ReplicaState();
        DiskImageRecovery.Load(image, state.BeginRestore, state.Replay);
        // The messages that compare hashes would only distract from the protocol that a scenario shows.
        var quiet = _options with { Zab = _options.Zab with { Digest = false } };
        var options = quiet.WithNewHistoryId(id.Value, start);
        var core = new ReplicaCore(id, Configuration, options, history, state, (long)start << 20, start);
        return new ReplicaCoreAdapter(core, state);
    }
}

/// <summary>A client's connection to a server.</summary>
/// <param name="id">Its number.</param>
/// <param name="send">Sends frames with their lengths to the client.</param>
/// <param name="closed">Called when the server closes the connection, with the reason.</param>
internal sealed class LabConnection(ConnectionId id, Action<ReadOnlyMemory<byte>> send, Action<string> closed) : IVirtualClientConnection
{
    public ConnectionId Id => id;

    public int KeptResults => 0;

    public void SendToClient(ReadOnlyMemory<byte> frames) => send(frames);

    public void CloseByServer(string reason) => closed(reason);
}

/// <summary>
/// Counts the messages that a server has received, so that the trace can show which servers made up a quorum. The counts have no effect on the cores.
/// </summary>
internal sealed class QuorumCounts(ServerId self, QuorumConfiguration configuration)
{
    private readonly SortedDictionary<ServerId, (Vote Vote, long Round)> _votes = [];
    private readonly SortedDictionary<ServerId, Zxid> _acknowledged = [];
    private readonly SortedSet<ServerId> _promised = [];
    private readonly SortedSet<ServerId> _synchronized = [];

    internal void Record(ServerId from, PeerMessage message)
    {
        switch (message)
        {
            case { Election: VoteNotification n }:
                _votes[from] = (n.Vote, n.Round);
                break;
            case { Election: Core.Election.Authenticated.SignedNotification s }:
                _votes[from] = (s.Notification.Vote, s.Notification.Round);
                break;
            case { Election: Core.Election.Polling.VoteReply r }:
                _votes[from] = (r.Vote, 0);
                break;
            case { Zab.Message: ZabMessage.AckEpoch { NewlyAccepted: true } }:
                _promised.Add(from);
                break;
            case { Zab.Message: ZabMessage.AckNewLeader m }:
                _synchronized.Add(from);
                _acknowledged[from] = m.LastZxid;
                break;
            case { Zab.Message: ZabMessage.Ack m }:
                _acknowledged[from] = m.UpTo;
                break;
            default:
                break;
        }
    }

    /// <summary>Discards the counts after the end of a leadership.</summary>
    internal void Reset()
    {
        _promised.Clear();
        _synchronized.Clear();
        _acknowledged.Clear();
    }

    internal string Voters(Vote vote, long round) => DescribeServers(_votes.Where(v => v.Value.Vote.Leader == vote.Leader && (v.Value.Round == round || v.Value.Round == 0)).Select(v => v.Key), withSelf: true);

    internal string Promises() => DescribeServers(_promised, withSelf: true);

    internal string Synchronized() => DescribeServers(_synchronized, withSelf: true);

    internal string Acknowledged(Zxid zxid, Zxid ownDurable) => DescribeServers(_acknowledged.Where(a => a.Value >= zxid).Select(a => a.Key), ownDurable >= zxid);

    private string DescribeServers(IEnumerable<ServerId> servers, bool withSelf)
    {
        ServerId[] counted = [.. servers.Concat(withSelf ? [self] : []).Distinct().Where(configuration.IsParticipant).Order()];
        return $"{counted.Length} of {configuration.Participants.Count} ({string.Join(", ", counted)})";
    }
}
