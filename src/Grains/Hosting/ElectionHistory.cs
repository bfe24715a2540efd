using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Core.Election;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Grains.Hosting;

/// <summary>The last elections of a tree as recorded by this server. The election's executor writes it; reads are thread-safe.</summary>
internal sealed class ElectionHistory(string tree, ServerId self)
{
    private const int MaxElections = 3;
    private const int MaxEvents = 150;

    private readonly Lock _gate = new();
    private readonly Queue<List<ProtocolEvent>> _elections = new();
    private List<ProtocolEvent>? _present;
    private long _round;
    private Vote _vote;

    /// <summary>The events, oldest first.</summary>
    public ProtocolEvent[] Events
    {
        get
        {
            lock (_gate)
            {
                return [.. _elections.SelectMany(e => e)];
            }
        }
    }

    /// <summary>Starts a new election, because the server has lost its leader.</summary>
    public void Begin()
    {
        lock (_gate)
        {
            (_round, _vote) = (0, default);
            _elections.Enqueue(_present = []);
            if (_elections.Count > MaxElections)
            {
                _elections.Dequeue();
            }
        }
    }

    /// <summary>Records the server's own vote after a step of the election.</summary>
    public void RecordState(IElection election)
    {
        if (_present is null || election.State != ReplicaRole.Looking || (election.Round == _round && election.CurrentVote == _vote))
        {
            return;
        }

        var text = election.Round == _round ? $"votes {ElectionMessageFormatter.Format(election.CurrentVote)} now" : $"round {election.Round}: votes {ElectionMessageFormatter.Format(election.CurrentVote)}";
        (_round, _vote) = (election.Round, election.CurrentVote);
        Add(null, text);
    }

    /// <summary>Records a message. Messages that arrive while this server has a leader belong to elections of other servers, and are ignored.</summary>
    public void Received(ReplicaRole state, ServerId from, ElectionMessage message)
    {
        if (_present is not null && state == ReplicaRole.Looking)
        {
            Add(from, ElectionMessageFormatter.Format(message));
        }
    }

    /// <summary>Records the result of the election.</summary>
    public void Elected(ElectionEffect.Elected elected)
    {
        Add(null, elected.Leader == self ? $"leads, elected in round {elected.Round}" : $"follows {elected.Leader}, elected in round {elected.Round}", isLast: true);
        _present = null;
    }

    private void Add(ServerId? from, string what, bool isLast = false)
    {
        var at = (DateTimeOffset.UtcNow.UtcTicks - DateTimeOffset.UnixEpoch.UtcTicks) / TimeSpan.TicksPerMicrosecond;
        lock (_gate)
        {
            // A server without a quorum continues to send votes. The first events and the result are sufficient.
            if (isLast || _present!.Count < MaxEvents)
            {
                _present!.Add(new ProtocolEvent(at, tree, self.Value, from?.Value, true, false, what));
            }
        }
    }
}
