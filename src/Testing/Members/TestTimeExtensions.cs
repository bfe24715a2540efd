using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Replica;

namespace GrainKeeper.Testing.Members;

/// <summary>Advances the time for everything that expires in the trees of a test's servers.</summary>
internal static class TestTimeExtensions
{
    private const int MaxSessions = 100_000;

    /// <summary>Ends a session as if its client had been silent for too long, and waits until its nodes are deleted.</summary>
    public static async Task ExpireAsync(this TestServers servers, long session, CancellationToken cancellationToken)
    {
        await servers.WaitForLeaderAsync(cancellationToken).ConfigureAwait(false);
        foreach (var tree in servers.Trees())
        {
            await servers.ExpireAsync(tree, [session], cancellationToken).ConfigureAwait(false);
        }
    }

    /// <summary>Advances the clocks, ends the sessions of disconnected clients, and waits until all expired nodes are deleted.</summary>
    public static async Task AdvanceAsync(this TestServers servers, long milliseconds, CancellationToken cancellationToken)
    {
        await servers.WaitForLeaderAsync(cancellationToken).ConfigureAwait(false);
        servers.AdvanceClocks(milliseconds);
        foreach (var tree in servers.Trees())
        {
            await servers.ExpireAsync(tree, await servers.FindAbsentAsync(tree, milliseconds).ConfigureAwait(false), cancellationToken).ConfigureAwait(false);

            // The servers delete a limited number of nodes at a time, and parents after their children.
            long before, left = long.MaxValue;
            do
            {
                before = left;
                left = await servers.CollectAsync(tree, cancellationToken).ConfigureAwait(false);
            }
            while (left < before);
        }
    }

    private static string[] Trees(this TestServers servers) => [.. servers.Running.SelectMany(m => m.Trees).Distinct()];

    private static IEnumerable<ReplicaHost> Replicas(this TestServers servers, string tree) => servers.Running.Select(m => m.Replica(tree)).OfType<ReplicaHost>();

    // All servers receive the request, but only the leader executes it.
    private static async Task ExpireAsync(this TestServers servers, string tree, long[] sessions, CancellationToken cancellationToken)
    {
        foreach (var replica in sessions.Length == 0 ? [] : servers.Replicas(tree))
        {
            foreach (var session in sessions)
            {
                replica.Expire(session);
            }
        }

        await servers.SynchronizeAsync(tree, cancellationToken).ConfigureAwait(false);
    }

    /// <returns>The number of remaining nodes.</returns>
    private static async Task<long> CollectAsync(this TestServers servers, string tree, CancellationToken cancellationToken)
    {
        foreach (var replica in servers.Replicas(tree))
        {
            replica.CollectNodes();
        }

        await servers.SynchronizeAsync(tree, cancellationToken).ConfigureAwait(false);
        var counts = await Task.WhenAll(servers.Replicas(tree).Select(r => r.InspectAsync(core => core.Status))).ConfigureAwait(false);
        return counts.Max(s => s?.Nodes ?? 0);
    }

    /// <summary>Returns the sessions of disconnected clients that expire after this time without contact.</summary>
    private static async Task<long[]> FindAbsentAsync(this TestServers servers, string tree, long milliseconds)
    {
        var pages = await Task.WhenAll(servers.Replicas(tree).Select(r => r.InspectAsync(core => core.Queries.ListSessions(Credentials.Server, long.MinValue, MaxSessions, 0)))).ConfigureAwait(false);
        var old = pages.SelectMany(p => p?.Sessions ?? []).Where(s => s.Timeout <= milliseconds).Select(s => s.Id).Distinct().ToArray();
        var connected = await Task.WhenAll(servers.Replicas(tree).Select(r => r.InspectAsync(core => core.Queries.ListClients(Credentials.Server, old, 0)))).ConfigureAwait(false);
        return [.. old.Except(connected.SelectMany(c => c ?? []).Select(c => c.Session))];
    }

    /// <summary>Waits until all serving servers have applied every earlier request.</summary>
    private static async Task SynchronizeAsync(this TestServers servers, string tree, CancellationToken cancellationToken)
    {
        foreach (var member in servers.Running.Where(m => m.Replica(tree)?.Leader is not null && servers.Network.AreConnected(m.Id, m.Id)))
        {
            await using (await member.BeginSessionAsync(tree, cancellationToken).ConfigureAwait(false))
            {
                // Opening the session is sufficient: the server applies its creation only after everything that was committed before.
            }
        }
    }
}
