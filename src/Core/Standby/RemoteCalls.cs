using GrainKeeper.Common;
using GrainKeeper.Core.Replica;

namespace GrainKeeper.Core.Standby;

/// <summary>Tracks this replica's requests to the other ensemble of a pair. Each response is delivered at most once. A request without a response times out.</summary>
/// <remarks>
/// Received bytes of an incomplete response are not verified yet, so they do not count as contact. A response may pause
/// for as long as it has been arriving, up to the timeout, and a failure of another request does not discard it.
/// </remarks>
/// <param name="first">The starting value for tickets. Tickets of earlier cores must be lower, so that late responses to their requests are ignored.</param>
internal sealed class RemoteCalls(long first)
{
    /// <summary>The index that stands for <see cref="Unlisted"/>.</summary>
    public const int UnlistedIndex = -1;

    /// <summary>
    /// The request timeout in ms. For a request that may have a large response, it counts from the last received bytes.
    /// </summary>
    public const int Timeout = 10_000;

    private readonly Dictionary<long, Call> _pending = [];
    private readonly List<Effect> _effects = [];
    private long _last = first;
    private long _turns;

    /// <summary>Monotonic ms at which <see cref="Tick"/> is due.</summary>
    public long NextDeadline
    {
        get
        {
            var next = long.MaxValue;
            foreach (var call in _pending.Values)
            {
                next = Math.Min(next, call.Until);
            }

            return next;
        }
    }

    /// <summary>Whether a large response has begun to arrive, and has neither ended nor timed out.</summary>
    public bool IsReceiving => _pending.Values.Any(static call => call.IsReceiving);

    /// <summary>
    /// A leader that the active ensemble has added, and that this ensemble's record does not list yet. The record can
    /// arrive only after transactions that must be fetched from that leader.
    /// </summary>
    public StandbyServer? Unlisted { get; set; }

    /// <summary>Returns a number that no earlier core or leadership has used.</summary>
    public long NewTicket() => ++_last;

    /// <summary>Returns the index of each of several servers in turn.</summary>
    public int NextInTurn(int count) => (int)(_turns++ % count);

    /// <summary>Sends a request to a server of the other ensemble.</summary>
    /// <param name="server">The server's index in the record of the pair.</param>
    /// <param name="question">The request.</param>
    /// <param name="now">Monotonic ms.</param>
    /// <param name="answered">Receives the response; null if the server is unreachable or the request times out.</param>
    /// <param name="receiving">Called while a large response arrives; null if the timeout counts from now.</param>
    public void Ask(
        int server, StandbyQuestion question, long now, Action<StandbyAnswer?> answered, Action? receiving = null)
    {
        _pending.Add(++_last, new Call(now + Timeout, answered, receiving));
        _effects.Add(new ReplicaEffect.AskRemote(_last, server, question.Encode())
        {
            Unlisted = server == UnlistedIndex ? Unlisted : null,
            MayBeLarge = receiving is not null,
        });
    }

    /// <summary>Restarts the timeout of a request that may have a large response, because bytes have arrived.</summary>
    public void OnReceiving(long ticket, long now)
    {
        if (_pending.TryGetValue(ticket, out var call) && call.Receiving is { } receiving)
        {
            _pending[ticket] = call with { Until = now + Timeout, IsReceiving = true };
            receiving();
        }
    }

    /// <summary>Delivers a response to its callback. An empty response means that the server is unreachable.</summary>
    /// <returns>The response, if it was awaited.</returns>
    public StandbyAnswer? OnAnswered(long ticket, ReadOnlyMemory<byte> answer)
    {
        if (!_pending.Remove(ticket, out var call))
        {
            return null;
        }

        StandbyAnswer? decoded = null;
        try
        {
            decoded = answer.IsEmpty ? null : StandbyAnswer.Decode(answer);
        }
        catch (FormatException e)
        {
            decoded = new StandbyAnswer.Refused(0, null, e.Message);
        }

        call.Answered(decoded);
        return decoded;
    }

    /// <summary>Fails the requests that have timed out.</summary>
    public void Tick(long now)
    {
        if (_pending.Count == 0 || NextDeadline > now)
        {
            return;
        }

        foreach (var (ticket, call) in _pending.Where(p => p.Value.Until <= now).OrderBy(static p => p.Key).ToList())
        {
            _pending.Remove(ticket);
            call.Answered(null);
        }
    }

    /// <summary>Discards all pending requests, so that their responses are ignored.</summary>
    public void Forget() => _pending.Clear();

    /// <summary>Appends the requests of this step to the effects.</summary>
    public void Flush(List<Effect> effects)
    {
        effects.AddRange(_effects);
        _effects.Clear();
    }

    private readonly record struct Call(
        long Until, Action<StandbyAnswer?> Answered, Action? Receiving, bool IsReceiving = false);
}
