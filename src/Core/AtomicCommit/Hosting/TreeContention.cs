using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Requests.Locks;

namespace GrainKeeper.Core.AtomicCommit.Hosting;

/// <summary>
/// Remembers the paths for which trees have recently answered Busy. For the next transactions on the same paths, asking
/// all participants at once would only cause votes that must be withdrawn. It affects only their speed.
/// </summary>
internal sealed class TreeContention
{
    /// <summary>The time in ms for which a conflict is remembered. Asking in order reveals no further one.</summary>
    public const int Lifetime = 100;

    private const int MaxEntries = 1_024;

    /// <summary>Larger operations are not decoded for this purpose.</summary>
    private const int MaxPayload = 16 * 1024;

    private readonly Dictionary<(ParticipantId Tree, ulong Paths), long> _busyUntil = [];
    private readonly List<LockRequest> _locks = [];
    private long _lastUntil;

    /// <summary>Notes that a participant of a transaction has answered Busy.</summary>
    public void OnBusy(TransactionRequest request, ParticipantId participant, long now)
    {
        if (request.Descriptor.IndexOf(participant) is >= 0 and var index && KeyOf(request, index) is { } key)
        {
            if (now >= _lastUntil || _busyUntil.Count == MaxEntries)
            {
                _busyUntil.Clear();
            }

            _busyUntil[key] = _lastUntil = now + Lifetime;
        }
    }

    /// <summary>Whether a participant will probably answer Busy.</summary>
    public bool IsBusy(TransactionRequest request, int index, long now) =>
        now < _lastUntil && KeyOf(request, index) is { } key && now < _busyUntil.GetValueOrDefault(key);

    private (ParticipantId, ulong)? KeyOf(TransactionRequest request, int index)
    {
        var (participant, payload) = (request.Descriptor.Participants[index], request.Payloads[index]);
        if (!participant.Name.StartsWith(ParticipantId.TreePrefix, StringComparison.Ordinal)
            || payload.Length > MaxPayload)
        {
            return null;
        }

        try
        {
            LockRequestCollector.Collect(TreeOperations.Decode(payload).ToRequest(), _locks);
            var hash = 0UL;
            foreach (var each in _locks)
            {
                foreach (var part in each.Path.Span)
                {
                    hash = unchecked((hash * 257) + part);
                }
            }

            return (participant, hash);
        }
        catch (FormatException)
        {
            // The tree refuses such operations.
            return null;
        }
        finally
        {
            _locks.Clear();
        }
    }
}
