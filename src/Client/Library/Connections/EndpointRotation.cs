using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Transactions;

namespace GrainKeeper.Client.Connections;

/// <summary>Returns the servers in a random order, round robin and without end. Clients thereby spread over the servers, and no server is tried again before all others were.</summary>
internal sealed class EndpointRotation
{
    private readonly ServerEndpoint[] _servers;
    private int _next;

    internal EndpointRotation(IEnumerable<ServerEndpoint> servers, Random random)
    {
        _servers = [.. servers];
        random.Shuffle(_servers);
    }

    internal int Count => _servers.Length;

    internal ServerEndpoint Next()
    {
        var server = _servers[_next];
        _next = (_next + 1) % _servers.Length;
        return server;
    }
}

/// <summary>Finds a server that answers.</summary>
internal static class ServerSearch
{
    private static readonly TimeSpan FirstTimeout = TimeSpan.FromSeconds(3);

    /// <summary>Tries the servers in turn. Repeats this with longer timeouts while some of them are only slow.</summary>
    /// <param name="servers">The servers.</param>
    /// <param name="limit">The total time limit.</param>
    /// <param name="cancellationToken">Cancels the search.</param>
    /// <exception cref="ConnectionLossException">No server answers; the message states the reason for each.</exception>
    internal static async Task<IRpcClientLease> FindAsync(IRpcClientPool servers, TimeSpan limit, CancellationToken cancellationToken)
    {
        var failures = new List<string>();
        var until = Environment.TickCount64 + (long)limit.TotalMilliseconds;

        // The search must try every server, even if some of them hang.
        for (var timeout = limit / servers.Count < FirstTimeout ? limit / servers.Count : FirstTimeout; ; timeout *= 2)
        {
            failures.Clear();
            var isSlow = false;
            for (var i = 0; i < servers.Count; i++)
            {
                var left = TimeSpan.FromMilliseconds(Math.Max(until - Environment.TickCount64, 1));
                try
                {
                    return await servers.ConnectAsync(timeout < left ? timeout : left, cancellationToken).ConfigureAwait(false);
                }
                catch (Exception e) when (e is ServerConnectionException or TimeoutException)
                {
                    failures.Add(e.Message);
                    isSlow |= (e.InnerException ?? e) is TimeoutException or OperationCanceledException;
                }
            }

            // The last remaining server, or this machine, may be overloaded.
            if (!isSlow || Environment.TickCount64 >= until)
            {
                throw new ConnectionLossException(
                    $"no server answers ({string.Join("; ", failures)}): check that the servers run, and that the "
                    + "ports are their gateway or client ports")
                {
                    IsNotApplied = true,
                };
            }
        }
    }
}
