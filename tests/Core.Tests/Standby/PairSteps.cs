using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Standby;
using GrainKeeper.Core.Tests.Replica;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Standby;

/// <summary>Lets a test play the administrator and the other ensemble for a leader.</summary>
internal static class PairSteps
{
    /// <summary>Returns the record that makes the server's ensemble active, with a standby of one server.</summary>
    public static StandbyRecord CreateRecord(this TestServer server)
    {
        var own = new StandbyEnsemble("eu", [.. server.Ensemble.Servers.Select(s => new StandbyServer(s.Id, "eu:1"))]);
        return new StandbyRecord
        {
            Pair = 7, Generation = 1, IsSecond = false, IsComplete = true, Base = server.Peer.AcceptedEpoch,
            First = own, Second = new("us", [new StandbyServer(new ServerId(1), "us:1")]), Key = new byte[32],
        };
    }

    /// <summary>Handles an input, and elects the server again whenever it steps down.</summary>
    public static void Run(this TestServer server, ReplicaInput input)
    {
        server.Step(input);
        server.Ensemble.Run();
        for (var i = 0; i < 3 && server.Core.Status.Phase == ZabPhase.Election; i++)
        {
            server.Ensemble.Servers.ForEach(s => s.Step(new ReplicaInput.Zab(new ZabInput.Elected(server.Id))));
            server.Ensemble.Run();
        }
    }

    public static void Command(this TestServer server, StandbyCommand command, long ticket = 1) =>
        server.Run(new ReplicaInput.StandbyCommanded(ticket, command));

    /// <summary>Returns the results of the commands with a ticket; null stands for success.</summary>
    public static string?[] Results(this TestServer server, long ticket) =>
        [.. server.StandbyEffects.OfType<ReplicaEffect.StandbyCommandCompleted>()
            .Where(c => c.Ticket == ticket).Select(c => c.Problem)];

    /// <summary>Sends a command, and returns its refusal, null for success, or "pending".</summary>
    public static string? Try(this TestServer server, StandbyCommand command)
    {
        var ticket = 1_000 + server.StandbyEffects.Count;
        server.Command(command, ticket);
        return server.Results(ticket) is [var result] ? result : "pending";
    }

    /// <summary>Asks as the other ensemble. Returns the reason of a refusal, or the type of the answer.</summary>
    public static string? Request(this TestServer server, StandbyQuestion question)
    {
        var ticket = 1_000 + server.StandbyEffects.Count;
        server.Run(new ReplicaInput.RemoteAsked(ticket, question.Encode()));
        return server.StandbyEffects.OfType<ReplicaEffect.AnswerRemote>().Where(a => a.Ticket == ticket)
            .Select(a => StandbyAnswer.Decode(a.Answer))
            .Select(a => (a as StandbyAnswer.Refused)?.Reason ?? a.GetType().Name).SingleOrDefault();
    }

    public static ReplicaEffect.AskRemote[] Asked<T>(this TestServer server) => [.. server.StandbyEffects
        .OfType<ReplicaEffect.AskRemote>().Where(ask => StandbyQuestion.Decode(ask.Question.Span) is T)];

    public static long LastAsked<T>(this TestServer server) => server.Asked<T>()[^1].Ticket;

    public static void Answer(this TestServer server, long ticket, StandbyAnswer answer) =>
        server.Run(new ReplicaInput.RemoteAnswered(ticket, answer.Encode()));

    /// <summary>Reports that the standby has everything up to a transaction.</summary>
    public static void Fetch(this TestServer server, Zxid last) => server.Run(new ReplicaInput.RemoteAsked(
        1, new StandbyQuestion.Fetch(server.State.Standby!.Pair, 1, last, last, true, 1, 0).Encode()));

    /// <summary>Forms a pair as <c>follow</c> does: the record is complete when the standby has caught up.</summary>
    public static void Join(this TestServer server, StandbyRecord record)
    {
        server.Command(new StandbyCommand.SetRecord(record with { IsComplete = false }));
        if (record.Lease > 0)
        {
            server.Permit();
        }

        server.Fetch(server.State.LastApplied);
        Assert.Equal((true, true), (server.State.Standby!.IsComplete, server.Core.Status.Serving));
    }

    public static void Permit(this TestServer server) =>
        server.Answer(server.LastAsked<StandbyQuestion.Permission>(), new StandbyAnswer.Permitted());
}
