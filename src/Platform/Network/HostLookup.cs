using System.Net;
using System.Net.Sockets;

namespace GrainKeeper.Platform.Network;

/// <summary>
/// Resolves the addresses of a host. It asks the operating system each time, because the host may move to another address. A lookup takes 5 s or longer while
/// the machine's first name server is down, and fails when all name servers are down. In both cases this class returns the last known addresses. If none are
/// known yet, the call fails, but a slow lookup continues and a later call uses its result.
/// </summary>
/// <param name="resolve">Asks the system, and blocks until it answers.</param>
/// <param name="freshness">How long to wait for a new answer when an older one exists.</param>
internal sealed class HostLookup(Func<IPAddress[]> resolve, TimeSpan freshness)
{
    private readonly Lock _gate = new();
    private Task<IPAddress[]>? _asking;
    private IPAddress[]? _last;

    public HostLookup(string host)
        : this(() => Dns.GetHostAddresses(host), TimeSpan.FromMilliseconds(250))
    {
    }

    /// <summary>Returns the addresses of the host, IPv4 addresses first.</summary>
    /// <param name="timeout">How long to wait when no addresses are known.</param>
    /// <param name="cancellationToken">Cancels the wait.</param>
    /// <exception cref="SocketException">The host does not exist, or was never resolved.</exception>
    /// <exception cref="TimeoutException">No name server has answered yet.</exception>
    public async Task<IPAddress[]> FindAsync(TimeSpan timeout, CancellationToken cancellationToken)
    {
        Task<IPAddress[]> asking;
        IPAddress[]? last;
        lock (_gate)
        {
            if (_asking is not { IsCompleted: false })
            {
                // Runs on a thread of its own, because it may block for long. The exception is read here, because every caller may have stopped waiting.
                _asking = Task.Factory.StartNew(Ask, CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default);
                _ = _asking.ContinueWith(static t => t.Exception, TaskScheduler.Default);
            }

            (asking, last) = (_asking, _last);
        }

        try
        {
            return await asking.WaitAsync(last is null ? timeout : freshness, cancellationToken).ConfigureAwait(false);
        }
        catch (Exception e) when (last is not null && e is (TimeoutException or SocketException { SocketErrorCode: not SocketError.HostNotFound }))
        {
            return last;
        }
        catch (TimeoutException e)
        {
            throw new TimeoutException($"no name server has answered for {timeout.TotalSeconds:0} s; a late answer will still be used", e);
        }
    }

    private IPAddress[] Ask()
    {
        try
        {
            var found = resolve();
            if (found.Length == 0)
            {
                throw new SocketException((int)SocketError.HostNotFound);
            }

            found = [.. found.OrderBy(a => a.AddressFamily == AddressFamily.InterNetwork ? 0 : 1)];
            Remember(found);
            return found;
        }
        catch (SocketException e) when (e.SocketErrorCode == SocketError.HostNotFound)
        {
            // The host no longer exists, and its address may belong to another host by now.
            Remember(null);
            throw;
        }
    }

    private void Remember(IPAddress[]? found)
    {
        lock (_gate)
        {
            _last = found;
        }
    }
}
