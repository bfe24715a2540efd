using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Lab.Clients;
using GrainKeeper.Lab.Ensemble;
using GrainKeeper.Lab.Programs;
using GrainKeeper.Lab.Scenarios;
using GrainKeeper.Lab.Transactions;

namespace GrainKeeper.Lab.Running;

/// <summary>Compares a scenario's expectations with the current state.</summary>
internal sealed class ExpectationEvaluator(
    IReadOnlyDictionary<string, LabServer> servers,
    IReadOnlyDictionary<string, LabClient> clients,
    IReadOnlyDictionary<string, LabTransactionHost> processes,
    LabTransactionCluster? cluster,
    LabPrograms? programs)
{
    /// <summary>Evaluates an expectation.</summary>
    /// <returns>Whether it holds, and the current state.</returns>
    internal (bool Held, string Found) Evaluate(Expectation expectation)
    {
        switch (expectation)
        {
            case var _ when programs is not null:
                return programs.Evaluate(expectation);
            case Expectation.Leader leader:
                return (Leaders().SequenceEqual(leader.Server is null ? [] : [leader.Server]), DescribeLeaders());
            case Expectation.SomeLeader:
                return (Leaders().Count == 1, DescribeLeaders());
            case Expectation.Epoch epoch:
                return Leaders() is [var only]
                    ? (servers[only].Status!.CurrentEpoch.Value == epoch.Number, $"server {only} leads in epoch {servers[only].Status!.CurrentEpoch}")
                    : (false, DescribeLeaders());
            case Expectation.State state:
                var word = servers.TryGetValue(state.Name, out var server) ? StateOf(server) : StateOf(processes[state.Name]);
                return (word == state.Word, $"{state.Name} is {word}");
            case Expectation.Node node:
                var data = servers[node.Server].Read(node.Path);
                return (data == node.Data, data is null ? $"server {node.Server} has no node {node.Path}" : $"server {node.Server} holds {node.Path} = {data}");
            case Expectation.IdenticalReplicas:
                return CompareReplicas();
            case Expectation.Client client:
                var known = clients[client.Name];
                var error = known.Outcome == ClientOutcome.Refused ? $" {known.Error}" : string.Empty;
                return (known.Outcome == client.Outcome && (client.Error.Length == 0 || client.Error == known.Error.ToString()), $"{client.Name} has the result: {known.Outcome.ToString().ToLowerInvariant()}{error}");
            case Expectation.ClientRead read:
                return (clients[read.Name].LastRead == read.Data, $"{read.Name} has read {clients[read.Name].LastRead ?? "nothing"}");
            default:
                return EvaluateTransaction(expectation);
        }
    }

    private (bool Held, string Found) EvaluateTransaction(Expectation expectation)
    {
        switch (expectation)
        {
            case Expectation.Locked locked:
                var holder = processes[locked.Name].Resource.HolderName;
                return ((holder is not null) == locked.Held, holder is null ? $"{locked.Name} is not locked" : $"{locked.Name} is locked by {holder}");
            case Expectation.Value value:
                var shown = processes[value.Name].Resource.Value;
                return (shown == value.Data, $"{value.Name} has value {shown ?? "none"}");
            case Expectation.CallerOutcome callerOutcome:
                var reported = cluster!.Find(callerOutcome.Transaction)?.Outcome switch
                {
                    SubmissionOutcome.Committed => "committed",
                    SubmissionOutcome.Aborted => "aborted",
                    SubmissionOutcome.InDoubt => "in-doubt",
                    _ => "nothing",
                };
                return (reported == callerOutcome.Word, $"the caller of {callerOutcome.Transaction} has received: {reported}");
            case Expectation.SplitDecision splitDecision:
                var isSplit = cluster?.IsSplit ?? false;
                return (isSplit == splitDecision.IsSplit, isSplit ? "parties have decided differently" : "all decisions are equal");
            default:
                throw new InvalidOperationException($"cannot evaluate {expectation}");
        }
    }

    private List<string> Leaders() =>
        [.. servers.Values.Where(s => s.Status is { Role: ReplicaRole.Leading, Phase: ZabPhase.Broadcast }).Select(s => s.Name)];

    private string DescribeLeaders() => Leaders() switch
    {
        [] => "no server leads",
        [var only] => $"server {only} leads",
        var several => $"servers {string.Join(", ", several)} lead",
    };

    private static string StateOf(LabServer server) => server.Status is { } status ? status.Role.ToString().ToLowerInvariant() : "down";

    private static string StateOf(LabTransactionHost process)
    {
        if (!process.Running)
        {
            return "down";
        }

        return process.Participant is { } participant
            ? participant.State switch
            {
                ParticipantState.Prepared or ParticipantState.PreCommitted => "in-doubt",
                ParticipantState.Committed => "committed",
                ParticipantState.Aborted => "aborted",
                ParticipantState.Initial => "initial",
                _ => "preparing",
            }
            : process.Coordinator?.State switch
            {
                CoordinatorState.Committed => "committed",
                CoordinatorState.Aborted => "aborted",
                null or CoordinatorState.Initial or CoordinatorState.WithoutRecords => "initial",
                _ => "preparing",
            };
    }

    private (bool Held, string Found) CompareReplicas()
    {
        LabServer[] running = [.. servers.Values.Where(s => s.Running)];
        var ends = running.Select(s => s.Status?.LastApplied ?? Zxid.Zero).Distinct().ToArray();
        return ends.Length <= 1
            ? (true, $"all running servers are at {ends.FirstOrDefault()}")
            : (false, string.Join(", ", running.Select(s => $"server {s.Name} is at {s.Status?.LastApplied}")));
    }
}
