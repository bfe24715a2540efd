using GrainKeeper.Client;
using GrainKeeper.Client.Administration;
using GrainKeeper.Common.Standby;

namespace GrainKeeper.Console.Standby;

/// <summary>
/// Finds the active ensemble in a connect string that may name both ensembles of a pair. A standby refuses sessions,
/// but answers requests without one, so these would reach either ensemble at random.
/// </summary>
internal static class ActiveEnsemble
{
    private static readonly TimeSpan _timeout = TimeSpan.FromSeconds(2);

    /// <summary>After an answer from outside any pair, only a detached standby is still of interest.</summary>
    private static readonly TimeSpan _timeoutWithoutPair = TimeSpan.FromMilliseconds(300);

    private enum Rank
    {
        Serving,
        Waiting,
        Standby,
        Unknown,
    }

    /// <summary>Asks all servers of a connect string.</summary>
    /// <returns>
    /// The servers of the active ensemble that answer, or null if the list need not change; and whether only servers of
    /// a standby answer.
    /// </returns>
    internal static async Task<(ConnectString? Servers, OnlyStandby? Standby)> FindAsync(
        GrainKeeperClientOptions options, CancellationToken token)
    {
        var servers = options.Servers.Servers;
        using var limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(options.ConnectTimeout < _timeout ? options.ConnectTimeout : _timeout);
        var reports = await Task.WhenAll(servers.Select(async server =>
        {
            var report = await StandbyClient.TryReadAsync(options, server, limit.Token);
            if (report is { Pair: 0 })
            {
                limit.CancelAfter(_timeoutWithoutPair);
            }

            return report;
        }));
        token.ThrowIfCancellationRequested();
        var best = reports.Min(RankOf);
        var standby = best == Rank.Standby ? new OnlyStandby([.. servers.Where((_, i) => reports[i] is null)]) : null;
        return best >= Rank.Standby || reports.All(r => r is null or { Pair: 0 }) ? (null, standby)
            : (options.Servers with { Servers = [.. servers.Where((_, i) => RankOf(reports[i]) == best)] }, null);
    }

    private static Rank RankOf(StandbyReport? report) => report switch
    {
        null => Rank.Unknown,
        { Pair: 0 } or { Serves: true } => Rank.Serving,
        { IsActive: false } or { Role: PairRole.Standby } => Rank.Standby,
        _ => Rank.Waiting,
    };
}

/// <summary>Of the servers in a connect string, only those of a standby answer.</summary>
/// <param name="Silent">The named servers that do not answer.</param>
internal sealed record OnlyStandby(ServerEndpoint[] Silent)
{
    private const int MaxContactAge = 5_000;

    /// <summary>Whether the standby reaches the active ensemble, and the silent servers can be its own.</summary>
    internal async Task<bool> IsActiveRunningAsync(GrainKeeperClientOptions options, CancellationToken token)
    {
        await using var client = new StandbyClient(options, []);
        var own = await client.GetReportsAsync(token);
        var down = own.Where(s => s.Report is null).Select(s => s.Server).ToList();
        return Silent.Length <= down.Count
            && Silent.All(named => down.Exists(s => named.Port == s.GatewayPort || named.Port == s.ClientPort))
            && own.Any(s => s.Report?.ContactAge is >= 0 and < MaxContactAge);
    }
}
