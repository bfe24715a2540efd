using System.Globalization;
using GrainKeeper.Client;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Jute;

namespace GrainKeeper.Orleans.Nodes;

/// <summary>
/// The servers' <c>jute.maxbuffer</c>, which may be lower than the client's limit. A larger request would close the
/// connection that all grains share, each time that the client repeats it. Thread-safe.
/// </summary>
/// <param name="nodes">Contains the client.</param>
internal sealed class ServerRequestLimit(ProviderNamespace nodes)
{
    private int _limit = int.MaxValue;
    private long _expires;

    /// <summary>Returns the limit in bytes, as it was within the last minute.</summary>
    public async ValueTask<int> GetAsync(CancellationToken token) =>
        Environment.TickCount64 >= Volatile.Read(ref _expires) && nodes.Client.Unwrap() is { } client
            ? await ReadAsync(client, token)
            : _limit;

    /// <summary>Checks the multi that writes an entry.</summary>
    /// <exception cref="OrleansException">The servers would refuse it.</exception>
    public async ValueTask CheckAsync(TreeOperation[] request, EntryKey key, CancellationToken token)
    {
        if (await GetAsync(token) >= nodes.MaxRequestSize || nodes.Client.Unwrap() is not { } client)
        {
            return;
        }

        // The limit is read again before a refusal, because it may just have been raised.
        var size = RequestHeader.Size + RequestBodies.Multi(request, client.Session.Chroot, client.DefaultAcl).Length;
        if (size > _limit && await ReadAsync(client, token) is var limit && size > limit)
        {
            throw new OrleansException(
                $"The write of {key.Name} has {size} bytes, but the servers accept at most {limit}: store less, or "
                + "raise jute.maxbuffer on all servers");
        }
    }

    private async Task<int> ReadAsync(GrainKeeperClient client, CancellationToken token)
    {
        var text = (await client.ReadSettingsAsync(token)).GetValueOrDefault("jute.maxbuffer");
        _limit = int.TryParse(text, CultureInfo.InvariantCulture, out var limit) ? limit : int.MaxValue;
        Volatile.Write(ref _expires, Environment.TickCount64 + TimeSpan.MillisecondsPerMinute);
        return _limit;
    }
}
