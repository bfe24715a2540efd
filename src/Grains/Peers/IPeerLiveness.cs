using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Grains.Peers;

/// <summary>
/// Reports which servers of the ensemble are reachable, based on a connection that is kept open to each of them. It detects a broken connection within milliseconds; a peer that hangs without closing its
/// connection is detected by ZAB's ticks, not here. Pass <see cref="DownToken"/> to every call to a peer, because Orleans does not end a call to a dead silo before the response timeout.
/// </summary>
/// <remarks>
/// One dispatcher raises the events, one at a time and in order: for each peer Up and Down alternate, starting with Up. Handlers must return quickly and must not throw. Subscribe before reading
/// <see cref="IsUp"/>, otherwise a change may be missed.
/// </remarks>
internal interface IPeerLiveness
{
    /// <summary>A peer can be called: its silo is known to Orleans under <see cref="PeerLivenessChange.Generation"/> and answers.</summary>
    event Action<PeerLivenessChange>? PeerUp;

    /// <summary>The connection to a peer is gone, or the peer has restarted. The <see cref="DownToken"/> for the period in which it was up is already cancelled.</summary>
    event Action<PeerLivenessChange>? PeerDown;

    /// <summary>The features that the peers have announced so far.</summary>
    PeerFeatures Features => PeerFeatures.Complete;

    /// <summary>Whether the peer is up now. Always true for this server itself, false for an unknown server.</summary>
    bool IsUp(ServerId peer);

    /// <summary>
    /// A token that is cancelled when the peer goes down. While the peer is down, and for an unknown server, the token is already cancelled; for this server itself it is never cancelled. Get a new token for every call:
    /// a token is valid only for one period in which the peer is up.
    /// </summary>
    CancellationToken DownToken(ServerId peer);

    /// <summary>
    /// Reports a grain call to a peer that has completed, or for which the caller has stopped waiting. If calls remain unanswered while the
    /// peer is up, Orleans' connections to it are replaced.
    /// </summary>
    void ReportCall(ServerId peer, Task grainCall)
    {
    }
}

/// <summary>A peer came up or went down.</summary>
/// <param name="Peer">The peer.</param>
/// <param name="Generation">The Orleans generation of the peer's silo while it was up. A larger generation means that the process has restarted.</param>
/// <param name="Period">Numbers the periods in which a peer is up, across all peers since this process started. An Up event and the Down event that ends its period have the same number.</param>
/// <param name="Reason">For the log: why it went down, or how it came up.</param>
internal sealed record PeerLivenessChange(ServerId Peer, int Generation, long Period, string Reason);
