using GrainKeeper.Client.Administration;
using GrainKeeper.Contracts.Servers;

namespace GrainKeeper.Console.Standby;

/// <summary>
/// Checks before a pair is formed that neither ensemble would serve with empty disks. Clients name both ensembles, so a
/// rebuilt one would grant locks a second time.
/// </summary>
internal static class EmptyRegionCheck
{
    /// <exception cref="IOException">A server does not answer, or does not report one of the keys.</exception>
    internal static async Task RequireAsync(StandbyConnection own, StandbyConnection source, CancellationToken token)
    {
        var found = await Task.WhenAll(FindAsync(own, token), FindAsync(source, token));
        if (found.SelectMany(problems => problems).ToList() is [_, ..] all)
        {
            throw new IOException(
                "no pair was formed, because an ensemble that loses its disks could serve clients beside the other "
                + $"one: {string.Join("; ", all)}. All servers of both ensembles must run with explicitFounding=true "
                + "or standby.required=true");
        }
    }

    /// <summary>Returns why a server is not known to refuse clients with an empty disk; null if it is.</summary>
    /// <param name="status">Its status; null if it does not answer.</param>
    internal static string? FindProblem(ServerStatus? status) =>
        status is null ? "does not answer"
        : status.Summary.FoundsExplicitly || status.Settings.HasFlag(ReportedSettings.RequiresPair) ? null
        : status.Settings.HasFlag(ReportedSettings.Known) ? "has neither key"
        : "lacks explicitFounding, and must be upgraded to report standby.required";

    private static async Task<List<string>> FindAsync(StandbyConnection ensemble, CancellationToken token)
    {
        await using var client = new RecoveryClient(ensemble.Options, [], secret: null);
        var statuses = (await client.ReadAsync(onlyRoot: true, token))[0].Servers;
        return
        [
            .. from id in ensemble.Servers.Select(s => s.Server.Id).Union(statuses.Select(s => s.Server))
               let problem = FindProblem(Array.Find(statuses, s => s.Server == id))
               where problem is not null
               select $"server {id} of {ensemble.Options.Servers} {problem}",
        ];
    }
}
