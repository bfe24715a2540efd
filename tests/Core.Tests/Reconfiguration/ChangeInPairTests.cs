using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Reconfiguration;

/// <summary>Changes the servers of an active ensemble. The test plays a standby with one server.</summary>
public class ChangeInPairTests
{
    private readonly TestEnsemble _active = ServerChanges.Start(ServerChanges.Options);
    private readonly TestClient _administrator;

    public ChangeInPairTests()
    {
        var record = new StandbyRecord
        {
            Pair = 7, Generation = 1, IsSecond = false, IsComplete = true, Base = Leader.Peer.AcceptedEpoch,
            First = new StandbyEnsemble("eu", Servers("eu", 1, 2, 3)),
            Second = new StandbyEnsemble("us", Servers("us", 1)),
            Key = new byte[32],
        };
        Assert.Null(Command(new StandbyCommand.SetRecord(record)));
        _administrator = new TestClient(Leader).Connect(40_000);
        Copy();
    }

    private TestServer Leader => _active[1];

    private StandbyRecord Record => Leader.State.Standby!;

    [Fact]
    public void Next_change_waits_until_the_standby_has_the_record_of_the_last_one()
    {
        Assert.Equal(ErrorCode.Ok, Change(ServerChanges.Lines(1, 2, 3, 4)));
        Assert.Equal(["eu1:3", "eu2:3", "eu3:3", "h4:3"], Record.Own.Servers.Select(s => s.Address));

        // The standby would accept the permission of servers 1 and 2, while 3, 4 and 5 are promoted.
        Assert.Equal(ErrorCode.ReconfigInProgress, Change(ServerChanges.Lines(1, 2, 3, 4, 5)));
        Assert.Contains("us has not copied the present list", Leader.RefusedChanges[^1], StringComparison.Ordinal);

        Copy();
        Assert.Equal(ErrorCode.Ok, Change(ServerChanges.Lines(1, 2, 3, 4, 5)));
        Assert.Equal(5, Record.Own.Servers.Count);
    }

    [Fact]
    public void Pair_refuses_two_voters_at_once_and_weights()
    {
        Assert.Equal(ErrorCode.Ok, Change(ServerChanges.Lines(1, 2, 3, 4)));
        Copy();

        // The quorums of these lists overlap with the present ones, so only the pair objects.
        Assert.Equal(ErrorCode.Unimplemented, Change(ServerChanges.Lines(1, 2, 3, 5)));
        Assert.Equal(ErrorCode.Unimplemented, Change(ServerChanges.Lines(1, 2, 3, 4) + ",weight.1=2"));

        Assert.StartsWith("a pair changes one voter", Assert.Single(Leader.RefusedChanges), StringComparison.Ordinal);
    }

    [Fact]
    public void Change_needs_a_standby_that_answers_and_knows_the_rules()
    {
        var list = ServerChanges.Lines(1, 2, 3, 4);
        var unknown = new StandbyAnswer.Refused(1, null, "request type 32 of another ensemble is not known");

        Assert.Equal(ErrorCode.Unimplemented, Change(list, unknown.Encode()));
        Assert.Equal(ErrorCode.ReconfigInProgress, Change(list, []));

        Assert.Equal(Zxid.Zero, Leader.Peer.Configuration.Version);
    }

    [Fact]
    public void Switch_is_refused_during_a_change()
    {
        _active.Servers.ForEach(s => s.ConfirmsWrites = false);
        Send(ServerChanges.Lines(1, 2, 3, 4), null);
        Assert.True(Leader.Peer.IsReconfiguring);

        Assert.Equal("another change is in progress", Command(new StandbyCommand.Switch(9)));
    }

    [Theory]
    [InlineData(1, 2, 2)]
    [InlineData(1, 3, 1)]
    [InlineData(0, 2, 1)]
    public void Active_ensemble_records_one_changed_voter_of_its_standby(int generation, int reported, int recorded)
    {
        Ask(new StandbyQuestion.Servers(7, generation, Servers("us", [.. Enumerable.Range(1, reported)])));

        Assert.Equal(Servers("us", [.. Enumerable.Range(1, recorded)]), Record.Remote.Servers);
    }

    [Fact]
    public void Replaced_ensemble_can_be_promoted_and_reports_its_list_if_the_record_of_its_change_is_lost()
    {
        var before = Record;
        Assert.Equal(ErrorCode.Ok, Change(ServerChanges.Lines(1, 2, 3, 4)));

        // This record stands for the copy of the promoted ensemble's tree. The write makes the leader send it.
        Leader.Peer.Propose(TxnKind.Application, StandbyTranslation.Encode(before with { Generation = 2 }, 0));
        _administrator.Send(OpCode.Create, Frames.Create("/x", "", 0));
        _active.Run();
        _active.TryElect(1, 2, 3, 4);
        _active.Advance(2_500);

        var report = Leader.StandbyEffects.OfType<ReplicaEffect.AskRemote>()
            .Select(ask => StandbyQuestion.Decode(ask.Question.Span)).OfType<StandbyQuestion.Servers>().Last();
        Assert.Equal((2, "h4:3"), (report.Generation, report.Voters[^1].Address));
        Assert.Null(Command(new StandbyCommand.GiveTicket(9)));
    }

    [Fact]
    public void Standby_copies_from_a_new_leader_that_its_record_lacks()
    {
        Assert.Equal(ErrorCode.Ok, Change(ServerChanges.Lines(1, 2, 3, 4)));
        Assert.True(_active.TryElect(4, 1, 2, 3));
        var standby = new TestEnsemble(1).Leader;
        var stale = Record.WithServers(Servers("eu", 1, 2, 3), Record.Remote.Servers) with { IsSecond = true };
        standby.Step(new ReplicaInput.StandbyCommanded(1, new StandbyCommand.SetRecord(stale)));
        standby.Ensemble.Run();
        standby.Ensemble.TryElect(1);

        List<string> asked = [];
        for (var round = 0; round < 10; round++)
        {
            standby.Ensemble.Advance(100);
            var asks = standby.StandbyEffects.OfType<ReplicaEffect.AskRemote>().ToList();
            standby.StandbyEffects.Clear();
            foreach (var ask in asks)
            {
                var receiver = ask.FindReceiver(stale)!.Value;
                asked.Add(receiver.Address);
                var server = _active[receiver.Id.Value];
                server.StandbyEffects.Clear();
                server.Step(new ReplicaInput.RemoteAsked(ask.Ticket, ask.Question));
                server.StandbyEffects.OfType<ReplicaEffect.AnswerRemote>().ToList()
                    .ForEach(answer => standby.Step(new ReplicaInput.RemoteAnswered(answer.Ticket, answer.Answer)));
            }
        }

        Assert.Contains("h4:3", asked);
    }

    private static StandbyServer[] Servers(string name, params int[] ids) =>
        [.. ids.Select(id => new StandbyServer(new ServerId(id), $"{name}{id}:3"))];

    private ErrorCode Change(string members, byte[]? answer = null)
    {
        var xid = Send(members, answer);
        return _administrator.Received.Single(r => r.Xid == xid).Error;
    }

    /// <summary>Sends a request, and answers the question that it causes.</summary>
    private int Send(string members, byte[]? answer)
    {
        Leader.StandbyEffects.Clear();
        var xid = _administrator.Send(OpCode.Reconfig, ServerChanges.Request(members));
        _active.Run();
        var ask = Leader.StandbyEffects.OfType<ReplicaEffect.AskRemote>()
            .Single(a => StandbyQuestion.Decode(a.Question.Span) is StandbyQuestion.Servers);
        Leader.Step(new ReplicaInput.RemoteAnswered(ask.Ticket, answer ?? new StandbyAnswer.Permitted().Encode()));
        _active.Run();
        return xid;
    }

    /// <summary>Reports that the standby has all transactions.</summary>
    private void Copy() =>
        Ask(new StandbyQuestion.Fetch(7, 1, Leader.Peer.LastLogged, Leader.Peer.LastLogged, true, 1_000, 0));

    private void Ask(StandbyQuestion question)
    {
        Leader.Step(new ReplicaInput.RemoteAsked(1, question.Encode()));
        _active.Run();
    }

    private string? Command(StandbyCommand command)
    {
        Leader.StandbyEffects.Clear();
        Leader.Step(new ReplicaInput.StandbyCommanded(1, command));
        _active.Run();
        return Assert.Single(Leader.StandbyEffects.OfType<ReplicaEffect.StandbyCommandCompleted>()).Problem;
    }
}
