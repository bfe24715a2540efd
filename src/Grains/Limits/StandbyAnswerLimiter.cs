namespace GrainKeeper.Grains.Limits;

/// <summary>
/// Limits the memory of large answers that the other ensemble of a pair has not received yet. They do not count as
/// memory for clients, because one transaction or node may exceed that limit. At the limit, new answers are refused,
/// so that those in progress can finish. Thread-safe.
/// </summary>
internal sealed class StandbyAnswerLimiter(ClientMemoryLimiter clients)
{
    /// <summary>Answers up to this size count as memory for clients.</summary>
    public const int MaxOrdinaryBytes = 64 * 1024;

    /// <summary>The limit if that for clients is lower. The last admitted answer may exceed it.</summary>
    public const long MinLimit = 32 * 1024 * 1024;

    /// <summary>Milliseconds without progress after which a connection loses its memory to a new answer.</summary>
    public const int IdleTimeout = 60_000;

    private readonly Lock _gate = new();
    private readonly Dictionary<ClientMemoryLimiter.Client, long> _held = [];

    /// <summary>Bytes held now.</summary>
    public long Held
    {
        get
        {
            lock (_gate)
            {
                return _held.Values.Sum();
            }
        }
    }

    /// <summary>Reserves memory for an answer. The caller must not hold the lock of any connection's output.</summary>
    /// <returns>False if the limit is reached.</returns>
    public bool TryReserve(ClientMemoryLimiter.Client client, long bytes)
    {
        var (limit, now) = (Math.Max(MinLimit, clients.Limit), clients.Clock());
        ClientMemoryLimiter.Client[] idle;
        bool fits;
        lock (_gate)
        {
            idle = _held.Values.Sum() < limit ? [] : [.. _held.Keys.Where(c => c.IdleAt(now) >= IdleTimeout)];
            Array.ForEach(idle, c => _held.Remove(c));
            fits = _held.Values.Sum() < limit;
            if (fits)
            {
                _held[client] = _held.GetValueOrDefault(client) + bytes;
            }
        }

        foreach (var stalled in idle)
        {
            stalled.Connection.ReleaseAndClose($"the other ensemble has read nothing for {IdleTimeout / 1_000} s");
        }

        return fits;
    }

    /// <summary>Releases bytes that were sent or discarded.</summary>
    public void Release(ClientMemoryLimiter.Client client, long bytes)
    {
        lock (_gate)
        {
            if (_held.Remove(client, out var held) && held > bytes)
            {
                _held[client] = held - bytes;
            }
        }
    }
}
