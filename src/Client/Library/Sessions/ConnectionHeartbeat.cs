using GrainKeeper.Client.Connections;
using GrainKeeper.Platform.Network;

namespace GrainKeeper.Client.Sessions;

/// <summary>
/// Decides when a connection needs a ping, and when it is considered dead: after two thirds of the session timeout
/// without an answer. Watch events do not count, because they do not show that the server receives anything.
/// </summary>
/// <remarks>
/// Over a slow network, a large answer may take longer than <see cref="SilenceLimit"/> to arrive. If that counted as
/// silence, the client would request the answer again, without end. So the bytes of an incomplete answer keep the
/// connection, if <see cref="TcpLiveness"/> can detect a broken one within the session timeout. So does a large request
/// that is still being sent. Neither extends the <see cref="SessionLease"/>.
/// </remarks>
internal sealed class ConnectionHeartbeat(TimeProvider time, TimeSpan sessionTimeout, IServerConnection connection)
{
    private readonly bool _countsParts = sessionTimeout >= 2 * TcpLiveness.LossTimeout;
    private long _sent = time.GetTimestamp();
    private long _received = time.GetTimestamp();
    private long _arrived;
    private long _sentOn = time.GetTimestamp();
    private bool _isTooLate;

    /// <summary>How often to call <see cref="IsSilent"/>.</summary>
    internal TimeSpan CheckInterval => sessionTimeout / 12;

    /// <summary>Two thirds of the session timeout: the last third remains for finding another server.</summary>
    internal TimeSpan SilenceLimit => sessionTimeout * 2 / 3;

    /// <summary>The remaining part of <see cref="SilenceLimit"/>.</summary>
    private TimeSpan TimeRemaining => SilenceLimit - time.GetElapsedTime(_received);

    internal bool IsPingDue => time.GetElapsedTime(_sent) >= sessionTimeout / 4;

    internal void Sent() => _sent = time.GetTimestamp();

    /// <summary>Notes that the bytes so far belong to watch events.</summary>
    internal void ReceivedEvents() => _arrived = connection.BytesReceived;

    /// <summary>
    /// Notes an answer. After a whole session timeout it may date from before the machine was suspended, and only the
    /// next attachment shows whether the session still exists.
    /// </summary>
    internal void Received()
    {
        if (time.GetElapsedTime(_received) < sessionTimeout)
        {
            _received = time.GetTimestamp();
        }
        else
        {
            _isTooLate = true;
        }
    }

    /// <summary>Whether the server has not answered for too long, although it has received everything.</summary>
    internal bool IsSilent()
    {
        if (connection.HasSendProgress())
        {
            _sentOn = time.GetTimestamp();
        }

        if (_countsParts && connection.BytesReceived is var arrived && arrived != _arrived)
        {
            _arrived = arrived;
            Received();
        }

        if (_isTooLate || TimeRemaining > TimeSpan.Zero || time.GetElapsedTime(_sentOn) < SilenceLimit)
        {
            return _isTooLate;
        }

        // The network path may drop large packets, so new connections use smaller segments from now on.
        TcpMssClamp.Enable();
        return true;
    }
}
