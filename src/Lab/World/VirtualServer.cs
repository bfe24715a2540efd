using System.Net;
using GrainKeeper.Common;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Server;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Lab.World;

/// <summary>
/// A complete server in virtual time: an election and a replica, connected by the quorum peer as in a silo, and a disk. It contains no protocol logic: it converts events to inputs and executes
/// effects. The simulator adds faults and checks, the laboratory a trace.
/// </summary>
internal abstract class VirtualServer : ReplicaHarness, INetworkEndpoint
{
    private const long QueryInterval = 500 * EventLoop.Millisecond;

    private readonly EventLoop _loop;
    private readonly VirtualClock _clock;
    private readonly VirtualDisk _disk;
    private readonly SortedDictionary<long, IVirtualClientConnection> _clients = [];
    private readonly Queue<(Action? Action, ReplicaInput? Input, int? Core)> _work = new();
    private readonly VirtualTimer _electionAlarm;
    private readonly VirtualTimer _replicaAlarm;
    private QuorumPeer _member = new();
    private List<Effect>? _spareEffects;
    private long _ticket;
    private bool _working;

    /// <summary>Creates a server that is not running.</summary>
    /// <param name="id">Its id.</param>
    /// <param name="loop">Virtual time.</param>
    /// <param name="clock">Its clocks.</param>
    /// <param name="disk">Its disk, which survives the process.</param>
    /// <param name="lateness">Delays its timers a little; null disables this.</param>
    protected VirtualServer(ServerId id, EventLoop loop, VirtualClock clock, VirtualDisk disk, SimRandom? lateness)
    {
        (Id, _loop, _clock, _disk) = (id, loop, clock, disk);
        _electionAlarm = new VirtualTimer(loop, clock, lateness, () => PostToElection(new ElectionInput.Tick()));
        _replicaAlarm = new VirtualTimer(loop, clock, lateness, () => Post(new ReplicaInput.Tick()));
    }

    /// <summary>Its id.</summary>
    public ServerId Id { get; }

    /// <inheritdoc/>
    public abstract string Name { get; }

    /// <summary>Whether it votes, but has only the end of the log.</summary>
    public virtual bool IsWitness => false;

    /// <summary>Whether its process is running.</summary>
    public bool Running { get; private set; }

    /// <summary>The number of its starts.</summary>
    public int Incarnation { get; private set; }

    /// <summary>The number of its core, which changes with every start and reload.</summary>
    public int Core { get; private set; }

    /// <summary>Its election; null while the process is down.</summary>
    public IElection? Election { get; private set; }

    /// <summary>Its replica; null while the process is down or loading its disk.</summary>
    public IReplica? Replica { get; private set; }

    /// <summary>All servers of the ensemble.</summary>
    protected abstract IEnumerable<VirtualServer> Ensemble { get; }

    /// <summary>Whether it must set files aside before it follows a leader.</summary>
    protected virtual bool HasDamagedFiles => false;

    /// <summary>The delay of the answer when the server asks the others for the leader.</summary>
    protected virtual long AnswerDelay => EventLoop.Millisecond;

    /// <summary>
    /// Runs an action in the process after its current step. If the process is paused, the action waits until it continues. Does
    /// nothing if the process is down.
    /// </summary>
    public void Deliver(Action action) => Enqueue(action, null);

    /// <summary>Passes an input to the replica, as its host would.</summary>
    public void Post(ReplicaInput input) => Enqueue(null, input);

    /// <summary>Delivers a message.</summary>
    public void Receive(ServerId from, PeerMessage message)
    {
        if (message.Election is { } vote)
        {
            PostToElection(new ElectionInput.MessageReceived(from, vote));
        }
        else
        {
            Post(new ReplicaInput.Zab(new ZabInput.MessageReceived(from, message.Zab!)));
        }
    }

    /// <summary>Reports that the link to a peer has broken.</summary>
    public void PeerLost(ServerId peer) => Deliver(() =>
    {
        StepElection(new ElectionInput.PeerLost(peer));
        LosePeer(peer);
    });

    /// <summary>Reports that a link to a peer is established.</summary>
    public void PeerConnected(ServerId peer) => PostToElection(new ElectionInput.PeerConnected(peer));

    /// <summary>Transfers the leadership to another server, if this one leads.</summary>
    public void TransferLeadership(ServerId successor) =>
        Deliver(() => CarryOut(Decide(new QuorumPeerInput.TransferLeadership(successor))));

    /// <summary>Opens a client's connection. Call this and the following methods within <see cref="Deliver"/>.</summary>
    public void Open(IVirtualClientConnection client)
    {
        if (Replica is null)
        {
            client.CloseByServer("the server is down");
            return;
        }

        _clients.Add(client.Id.Value, client);
        StepReplica(new ReplicaInput.ConnectionOpened(client.Id, IPAddress.Loopback, ReplyCacheSize: client.KeptResults));
    }

    /// <summary>Delivers a client's frames.</summary>
    public void Take(ConnectionId client, IReadOnlyList<ReadOnlyMemory<byte>> frames)
    {
        if (_clients.ContainsKey(client.Value))
        {
            StepReplica(new ReplicaInput.ClientFrames(client, frames));
        }
    }

    /// <summary>Closes a client's connection.</summary>
    public void Close(ConnectionId client)
    {
        if (_clients.Remove(client.Value))
        {
            StepReplica(new ReplicaInput.ConnectionClosed(client));
        }
    }

    /// <summary>Starts the process.</summary>
    protected void Begin()
    {
        Running = true;
        Incarnation++;
        Starting();
        Election = MakeElection();
        _member = new QuorumPeer();
        Load();
    }

    /// <summary>Ends the process as a power failure does.</summary>
    protected void End()
    {
        Running = false;
        _work.Clear();
        Election = null;
        _electionAlarm.Set(null);
        Unload();
        _disk.Crash();
    }

    /// <summary>Creates the election of a starting process.</summary>
    protected abstract IElection MakeElection();

    /// <summary>Creates the replica from the data on disk.</summary>
    protected abstract IReplica MakeReplica();

    /// <summary>Sends a message to another server.</summary>
    protected abstract void Send(ServerId to, PeerMessage message);

    /// <summary>Called when the process starts, before its cores exist.</summary>
    protected virtual void Starting()
    {
    }

    /// <summary>Called when the replica was created, before its first step.</summary>
    protected virtual void Loaded()
    {
    }

    /// <summary>Called before the replica is discarded.</summary>
    protected virtual void Unloading()
    {
    }

    /// <summary>Whether the process is paused. Code that pauses it must call <see cref="Work"/> when it continues.</summary>
    protected virtual bool IsPaused() => false;

    /// <summary>Called after a step of the replica, before its effects are executed.</summary>
    protected virtual void Stepped(IReadOnlyList<Effect> effects)
    {
    }

    /// <summary>Called before an effect is executed. The process may end here.</summary>
    protected virtual void Before(Effect effect)
    {
    }

    /// <summary>Called after an effect was executed. The process may end here.</summary>
    protected virtual void After(Effect effect)
    {
    }

    /// <summary>Called after a step of the election, before its effects are executed.</summary>
    protected virtual void ElectionStepped()
    {
    }

    /// <summary>
    /// Runs the action that passes an event between the election and the replica. A subclass can delay the action, to model the time that a real host needs.
    /// </summary>
    protected virtual void Join(QuorumPeerInput quorumPeerInput, Action action) => action();

    /// <summary>Notifies the replica that a peer is lost.</summary>
    protected virtual void LosePeer(ServerId peer) => StepReplica(new ReplicaInput.Zab(new ZabInput.PeerLost(peer)));

    /// <summary>Returns the elected leader that is passed to the replica.</summary>
    protected virtual ServerId LeaderForReplica(ElectionEffect.Elected elected) => elected.Leader;

    /// <summary>Notifies the election and the replica of a committed reconfiguration.</summary>
    /// <param name="quorum">The configuration.</param>
    /// <param name="adoption">The input for a tree other than the root tree; otherwise null.</param>
    protected void Reconfigure(QuorumConfiguration quorum, ReplicaInput? adoption = null) => Deliver(() =>
    {
        StepElection(new ElectionInput.ConfigurationChanged(quorum));
        StepReplica(adoption ?? new ReplicaInput.Zab(new ZabInput.ConfigurationCommitted(quorum.Version)));
    });

    /// <summary>Runs the queued actions.</summary>
    protected void Work()
    {
        if (_working)
        {
            return;
        }

        _working = true;
        while (!IsPaused() && _work.TryDequeue(out var next))
        {
            next.Action?.Invoke();
            if (next.Input is { } input && (next.Core ?? Core) == Core)
            {
                StepReplica(input);
            }
        }

        _working = false;
    }

    /// <summary>Returns a function that passes inputs to the current core. After that core was replaced, the function ignores them.</summary>
    protected Action<ZabInput> ForThisCore()
    {
        var core = Core;
        return input => Enqueue(null, new ReplicaInput.Zab(input), core);
    }

    /// <summary>Passes an input to the replica and executes the effects.</summary>
    protected virtual void StepReplica(ReplicaInput input)
    {
        if (Replica is null)
        {
            return;
        }

        var effects = _spareEffects ?? [];
        _spareEffects = null;
        Replica.Step(input, _clock.Now, effects);
        Stepped(effects);
        if (CarryOutAll(effects))
        {
            _replicaAlarm.Set(Replica?.NextDeadline);
        }

        effects.Clear();
        _spareEffects = effects;
    }

    /// <inheritdoc/>
    protected sealed override void Send(ServerId to, ZabEnvelope envelope) => Send(to, new PeerMessage(null, envelope));

    /// <inheritdoc/>
    protected sealed override void Write(ZabEffect effect) => _disk.Submit(effect);

    /// <inheritdoc/>
    protected sealed override void ReadLog(ZabEffect.ReadLog read)
    {
        var answer = ForThisCore();
        _loop.After(_disk.Latency(), () => answer(new ZabInput.LogRead(read.RequestId, _disk.Read(read))));
    }

    /// <inheritdoc/>
    protected sealed override void OnVotersAwaited(ZabEffect.VotersAwaited awaited)
    {
        if (Ensemble.FirstOrDefault(s => s.Id == awaited.Witness) is { Replica.Status.IsHistoryLost: true } witness)
        {
            var answer = ForThisCore();
            _loop.After(AnswerDelay, () => answer(new ZabInput.WitnessIsEmpty(witness.Id, awaited.Epoch)));
        }
    }

    /// <inheritdoc/>
    protected sealed override void Restart(string reason)
    {
        Unload();
        _disk.WhenIdle(() =>
        {
            if (Running && Replica is null)
            {
                Load();
            }
        });
    }

    /// <inheritdoc/>
    protected sealed override void OnRoleChanged(ZabEffect.RoleChanged changed) => NotifyLater(new QuorumPeerInput.RoleChanged(changed, Replica!.Status.IsHistoryLost));

    /// <inheritdoc/>
    protected sealed override void SendToClient(ConnectionId connection, ReadOnlyMemory<byte> frames) => _clients.GetValueOrDefault(connection.Value)?.SendToClient(frames);

    /// <inheritdoc/>
    protected sealed override void CloseConnection(ConnectionId connection, string reason)
    {
        if (_clients.Remove(connection.Value, out var client))
        {
            client.CloseByServer(reason);
        }
    }

    /// <inheritdoc/>
    protected sealed override void NotifyWhenDrained(ConnectionId connection) => Post(new ReplicaInput.OutputDrained(connection));

    /// <summary>Queues an action, or an input for the replica. Inputs are too frequent for a closure each.</summary>
    private void Enqueue(Action? action, ReplicaInput? input, int? onlyForCore = null)
    {
        if (Running)
        {
            _work.Enqueue((action, input, onlyForCore));
            Work();
        }
    }

    private void PostToElection(ElectionInput input) => Deliver(() => StepElection(input));

    private void Announce(QuorumPeerInput answer) =>
        JoinInThisIncarnation(answer, () => CarryOut(Decide(answer)));

    private void Load()
    {
        Core++;
        Replica = MakeReplica();
        var report = ForThisCore();
        _disk.Open(token => report(new ZabInput.Persisted(token, IsWitness ? _disk.Image.LogStart : default)));
        Loaded();
        var image = _disk.Image;
        NotifyLater(new QuorumPeerInput.Loaded(image.Last, image.CurrentEpoch, Replica.Status.IsHistoryLost));
        Post(new ReplicaInput.Tick());
    }

    private void Unload()
    {
        Core++;
        Unloading();
        Replica = null;
        _replicaAlarm.Set(null);
        IVirtualClientConnection[] open = [.. _clients.Values];
        _clients.Clear();
        Array.ForEach(open, c => c.CloseByServer("the connection is lost"));
    }

    private void StepElection(ElectionInput input)
    {
        if (Election is null)
        {
            return;
        }

        var effects = new List<Effect>();
        Election.Step(input, _clock.Now, effects);
        _electionAlarm.Set(Election.NextDeadline);
        ElectionStepped();
        CarryOutAll(effects);
    }

    /// <returns>Whether all effects were executed.</returns>
    private bool CarryOutAll(List<Effect> effects)
    {
        var core = Core;
        foreach (var effect in effects)
        {
            if (core != Core)
            {
                return false;
            }

            Before(effect);
            if (core != Core)
            {
                return false;
            }

            switch (effect)
            {
                case ElectionEffect.Send(var to, var message):
                    Send(to, new PeerMessage(message, null));
                    break;
                case ElectionEffect.Elected elected:
                    Announce(new QuorumPeerInput.Elected(LeaderForReplica(elected), _ticket));
                    break;
                case ElectionEffect.Superseded(var leader):
                    Announce(new QuorumPeerInput.Superseded(leader, _ticket));
                    break;
                default:
                    Execute(effect);
                    break;
            }

            After(effect);
        }

        return true;
    }

    // The quorum peer decides immediately, as it does in a silo; election and replica are notified later through their own event loops.
    private void NotifyLater(QuorumPeerInput input)
    {
        var effects = Decide(input);
        JoinInThisIncarnation(input, () => CarryOut(effects));
    }

    private void JoinInThisIncarnation(QuorumPeerInput quorumPeerInput, Action action)
    {
        var incarnation = Incarnation;
        Join(quorumPeerInput, () =>
        {
            if (incarnation == Incarnation)
            {
                Deliver(action);
            }
        });
    }

    private List<Effect> Decide(QuorumPeerInput input)
    {
        List<Effect> effects = [];
        _member.Step(input, effects);
        return effects;
    }

    private void CarryOut(List<Effect> ofMember)
    {
        foreach (var effect in ofMember)
        {
            switch (effect)
            {
                case QuorumPeerEffect.ToReplica(var zabInput):
                    StepReplica(new ReplicaInput.Zab(zabInput));
                    break;
                case QuorumPeerEffect.ToElection(var electionInput, var ticket):
                    _ticket = electionInput is ElectionInput.StartLooking ? ticket : _ticket;
                    StepElection(electionInput);
                    break;
                case QuorumPeerEffect.FindLeader(var ticket):
                    FindLeader(ticket);
                    break;
                case QuorumPeerEffect.RequestLeaderVote(var leader, var ticket):
                    AskForVote(leader, ticket);
                    break;
                default:
                    throw new InvalidOperationException($"unexpected effect {effect}");
            }
        }
    }

    // The answer may be out of date when the server receives it.
    private void FindLeader(long ticket)
    {
        if (ticket != _member.Ticket)
        {
            return;
        }

        var serving = Ensemble.Where(s => s.Replica?.Status is { Role: ReplicaRole.Leading, Phase: ZabPhase.Broadcast }).MaxBy(s => s.Replica!.Status.CurrentEpoch);
        if (serving is not null && !HasDamagedFiles)
        {
            var found = new QuorumPeerInput.LeaderFound(serving.Id, serving.Replica!.Status.CurrentEpoch, ticket);
            _loop.After(AnswerDelay, () => Deliver(() => CarryOut(Decide(found))));
            return;
        }

        _loop.After(QueryInterval, () => Deliver(() => FindLeader(ticket)));
    }

    private void AskForVote(ServerId leader, long ticket)
    {
        if (ticket != _member.Ticket)
        {
            return;
        }

        if (Ensemble.FirstOrDefault(s => s.Id == leader)?.Election is { State: ReplicaRole.Leading } election)
        {
            CarryOut(Decide(new QuorumPeerInput.LeaderVoteReceived(election.CurrentVote, election.Round, ticket)));
            return;
        }

        _loop.After(QueryInterval, () => Deliver(() => AskForVote(leader, ticket)));
    }
}

/// <summary>A client's connection as seen by the server.</summary>
internal interface IVirtualClientConnection
{
    /// <summary>Its id, which is unique at a server.</summary>
    ConnectionId Id { get; }

    /// <summary>The number of results that the client's session keeps.</summary>
    int KeptResults { get; }

    /// <summary>Receives frames with their length prefixes.</summary>
    void SendToClient(ReadOnlyMemory<byte> frames);

    /// <summary>Called when the server closes the connection, or its process ends.</summary>
    void CloseByServer(string reason);
}

/// <summary>A message between servers, of exactly one of the two protocols.</summary>
/// <param name="Election">A message of the election.</param>
/// <param name="Zab">A message of ZAB.</param>
internal readonly record struct PeerMessage(ElectionMessage? Election, ZabEnvelope? Zab);
