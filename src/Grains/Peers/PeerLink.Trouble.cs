using GrainKeeper.Contracts.Peers;
using GrainKeeper.Grains.Replica;

namespace GrainKeeper.Grains.Peers;

/// <content>The handling of links that break repeatedly: remedies, and limits for their log lines.</content>
internal sealed partial class PeerLink
{
    // The largest increase of the incarnation number that Raise tries: twice the range of incarnation numbers. If this
    // is not enough, the problem has another cause.
    private const long MaxRaise = 1L << 43;

    /// <summary>After this many breaks without a delivered batch in between, a link logs only once a minute. A probing link also pauses between attempts.</summary>
    private const int MaxLoggedFailures = 5;

    private const long LogInterval = 60_000;

    private (long Incarnation, byte[] Proof) _sender;
    private long _raise = IncarnationFile.Step;
    private int _failures;
    private long _loggedAt;

    /// <summary>
    /// Handles a peer that rejects this incarnation as outdated, because it knows an incarnation with a greater number: a clock was ahead at that time, or the disk with the last number is lost.
    /// No other incarnation of this server is alive, so the link continues with a greater number. The peer does not report which number it knows, so each attempt doubles the increase.
    /// No message is lost, because the peer has not accepted any batch of this link yet.
    /// </summary>
    /// <returns>The first batch of the link with the greater number; null when the problem has another cause.</returns>
    private PeerBatch? Raise(PeerBatch first)
    {
        lock (_gate)
        {
            if (_link != first.Link || first.Number != 1 || _raise > MaxRaise)
            {
                return null;
            }

            var incarnation = _sender.Incarnation + _raise;
            _raise *= 2;
            _sender = (incarnation, _identity.Signer.Sign(_identity.Self, Peer, incarnation, _identity.TreeCreated));
            return first with { SenderIncarnation = incarnation, Proof = _sender.Proof };
        }
    }

    // A link that breaks repeatedly logs once a minute.
    private bool ShouldLog(bool stay)
    {
        lock (_gate)
        {
            var now = Environment.TickCount64;
            if (_failures >= MaxLoggedFailures && now - _loggedAt < LogInterval)
            {
                return false;
            }

            _loggedAt = stay ? _loggedAt : now;
            return true;
        }
    }
}
