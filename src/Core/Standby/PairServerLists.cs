using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Standby;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.Reconfiguration;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Standby;

/// <summary>
/// On the leader of the root tree: keeps the servers in the record of the pair within one voter of the real lists. A
/// majority of the recorded servers, which grants permissions, then shares a server with every quorum that promotes.
/// </summary>
/// <remarks>
/// The active ensemble changes one voter, records the new list, and makes the next change only when a quorum of the
/// standby has that record. If a promotion loses the record, the returning ensemble reports its list.
/// <para>Without the wait, ABC could grow to ABCDE and be replaced, and AB would grant a lease under the old record
/// while CDE is promoted. Only the active ensemble changes its list, because a standby has no zxids of its own. A
/// planned switch is refused until the record has the new voters. A new server may lead a tree before the standby has
/// the record, so a standby that is referred to an unknown leader asks for its address.</para>
/// </remarks>
internal sealed class PairServerLists(
    PairContext pair, ReplicaState state, ZabPeer peer, RemoteCalls calls, PendingCommands commands)
{
    /// <summary>Milliseconds between a standby's reports of its list.</summary>
    private const int ReportInterval = 2_000;

    private Zxid? _recordedAt;
    private bool _isCopied;
    private long _nextReport;
    private Probe _probe = new();

    /// <summary>Whether a server of the standby has not answered <see cref="BeginProbe"/> yet.</summary>
    public bool IsProbing => _probe.Awaited > 0;

    /// <summary>Asks the standby's servers whether their version can follow a change.</summary>
    public void BeginProbe()
    {
        var probe = _probe = new Probe();
        if (pair.Record is not { } record)
        {
            return;
        }

        probe.Awaited = record.Remote.Servers.Count;
        Send(record, record.Own.Servers, answer =>
        {
            probe.Awaited--;
            probe.Agreed += answer is StandbyAnswer.Permitted ? 1 : 0;
            probe.Refusal ??= answer is StandbyAnswer.Refused { Kind: not RefusalKind.NotInPair } no ? no.Reason : null;
        });
    }

    /// <summary>Returns why the active ensemble must not change to a list now; null if it may.</summary>
    public Refusal? FindObstacle(QuorumConfiguration next)
    {
        if (pair.Record is not { } record)
        {
            return null;
        }

        var changed = QuorumOverlap.CountDifferent(peer.Configuration.Participants, next.Participants);
        if (changed > 1 || !QuorumOverlap.HasEqualVotes(next) || !next.Participants.All(next.CanLead))
        {
            return Refusal.Unsupported("a pair changes one voter at a time, and has no groups, weights or witness");
        }

        if (_probe.Refusal is { } reason)
        {
            return Refusal.Unsupported($"{record.Remote.Name} could not follow the change: {reason}");
        }

        return _probe.Agreed <= record.Remote.Servers.Count / 2
            ? Refusal.Wait($"too few servers of {record.Remote.Name} answer: start them, or end the pair")
            : record.HasVoters(peer.Configuration) && _isCopied ? null
            : Refusal.Wait($"{record.Remote.Name} has not copied the present list yet: see 'gk standby status'");
    }

    /// <summary>In the active ensemble: records a changed list, and notes when the standby has it.</summary>
    public void ContinueActive(StandbyRecord record, Zxid standbyCommitted, bool isChanging)
    {
        _recordedAt = record.HasVoters(peer.Configuration) ? _recordedAt ?? state.LastApplied : null;
        _isCopied = standbyCommitted >= _recordedAt;
        if (_recordedAt is null && pair.CanPropose && !isChanging && FindNewVoters(record) is { } voters)
        {
            commands.ProposeRecord(record.WithServers(voters, record.Remote.Servers), 0);
        }
    }

    /// <summary>In a standby: reports a list that the active ensemble has not recorded.</summary>
    public void ContinueStandby(StandbyRecord record)
    {
        if (pair.Now.Monotonic >= _nextReport && record.Role == PairRole.Standby)
        {
            _nextReport = pair.Now.Monotonic + ReportInterval;
            if (FindNewVoters(record) is { } voters)
            {
                Send(record, voters, static _ => { });
            }
        }
    }

    /// <summary>Handles the other ensemble's list. Only the serving leader of the same generation records it.</summary>
    public void OnReported(StandbyRecord record, StandbyQuestion.Servers report, bool mayRecord)
    {
        var changed = QuorumOverlap.CountDifferent(
            record.Remote.Servers.Select(s => s.Id), report.Voters.Select(s => s.Id));
        if (changed == 1 && report.Generation == record.Generation && mayRecord
            && pair is { IsRoot: true, Mode: StandbyMode.Active, CanPropose: true })
        {
            commands.ProposeRecord(record.WithServers(record.Own.Servers, report.Voters), 0);
        }
    }

    /// <summary>Forgets what was learned in the last leadership or pair.</summary>
    public void Forget() => (_recordedAt, _isCopied, _probe) = (null, false, new Probe());

    /// <summary>The port that <c>gk standby follow</c> also chooses for a server that it is not given.</summary>
    private static string AddressOf(ServerEntry server, bool usesTls)
    {
        var host = server.Host.Contains(':', StringComparison.Ordinal) ? $"[{server.Host}]" : server.Host;
        return $"{host}:{(usesTls ? null : server.ClientPort) ?? server.GatewayPort}";
    }

    /// <summary>Returns this ensemble's voters, if a reconfiguration has changed one since the record.</summary>
    private StandbyServer[]? FindNewVoters(StandbyRecord record)
    {
        var quorum = peer.Configuration;
        if (record.HasVoters(quorum) || record.FindServerListProblem(quorum) is not null
            || state.LatestMembership is not { } latest || latest.Quorum.Version != quorum.Version)
        {
            return null;
        }

        var list = MembershipListFormat.Parse(Encoding.UTF8.GetString(latest.Text.Span));
        return
        [
            .. quorum.Participants.Select(id => record.Own.Servers.FirstOrDefault(
                s => s.Id == id, new StandbyServer(id, AddressOf(list.Find(id)!, record.Own.UsesTls)))),
        ];
    }

    private void Send(StandbyRecord record, IReadOnlyList<StandbyServer> voters, Action<StandbyAnswer?> answered)
    {
        var question = new StandbyQuestion.Servers(record.Pair, record.Generation, voters);
        for (var i = 0; i < record.Remote.Servers.Count; i++)
        {
            calls.Ask(i, question, pair.Now.Monotonic, answered);
        }
    }

    private sealed class Probe
    {
        public int Awaited { get; set; }

        public int Agreed { get; set; }

        public string? Refusal { get; set; }
    }
}
