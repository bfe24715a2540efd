using GrainKeeper.Client;
using GrainKeeper.Client.Administration;
using GrainKeeper.Contracts.Standby;
using GrainKeeper.Core.Standby;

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
    /// a standby answer. A single server is not asked.
    /// </returns>
    internal static async Task<(ConnectString? Servers, bool IsOnlyStandby)> FindAsync(
        GrainKeeperClientOptions options, CancellationToken token)
    {
        var servers = options.Servers.Servers;
        if (servers.Count == 1)
        {
            return default;
        }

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
        return best >= Rank.Standby || reports.All(r => r is null or { Pair: 0 }) ? (null, best == Rank.Standby)
            : (options.Servers with { Servers = [.. servers.Where((_, i) => RankOf(reports[i]) == best)] }, false);
    }

    private static Rank RankOf(StandbyReport? report) => report switch
    {
        null => Rank.Unknown,
        { Pair: 0 } or { Serves: true } => Rank.Serving,
        { IsActive: false } or { Role: PairRole.Standby } => Rank.Standby,
        _ => Rank.Waiting,
    };
}
