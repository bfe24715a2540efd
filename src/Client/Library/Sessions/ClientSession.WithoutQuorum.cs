using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Scheduling;

namespace GrainKeeper.Client.Sessions;

/// <content>
/// Serves reads with <see cref="ReadConsistency.Eventual"/> while no server accepts the session. The client sends them to a
/// server that is disconnected from the quorum or belongs to a standby ensemble, in a session that is local to that server. Their
/// answers do not affect the ordering guarantees of the client's own session. The client continues to try the other servers.
/// </content>
internal sealed partial class ClientSession
{
    /// <summary>How old the answers are; null on a connection to a server with a quorum.</summary>
    private AnswerAge? _answerAge;

    private bool TakesWithoutQuorum => _options.ReadConsistency == ReadConsistency.Eventual || _requests.HasEventual;

    /// <returns>The connection to a server with a quorum if one was found; null if the read-only connection ended first.</returns>
    private async Task<SessionConnection?> ReadWithoutQuorumAsync(SessionConnection sessionConnection)
    {
        using var end = CancellationTokenSource.CreateLinkedTokenSource(_stop.Token);
        SessionLogMessages.WithoutQuorum(_log, Id, sessionConnection.Connection.Server, sessionConnection.Endpoint.ToString());
        _firstAttachment.TrySetResult();
        _answerAge = new AnswerAge(_time);
        var seeking = _connector.ConnectAsync(_session, LastZxid, static () => false, FailOverdue, end.Token);
        var reading = ReadAsync(sessionConnection, end);
        await Task.WhenAny(seeking, reading);
        end.Cancel();
        await Task.WhenAll(seeking, reading).Ended();
        _requests.Disconnected("the client is switching to a server with a quorum");
        _answerAge = null;
        if (reading.IsFaulted && seeking.IsCompletedSuccessfully)
        {
            await (await seeking).Connection.DisposeAsync();
        }

        await reading;
        return seeking.IsCanceled ? null : await seeking;
    }

    private async Task ReadAsync(SessionConnection sessionConnection, CancellationTokenSource end)
    {
        try
        {
            var frames = new FrameWriter();
            _identities.WriteAll(frames);
            if (frames.Length > 0)
            {
                await sessionConnection.Connection.SendAsync(frames.Written, end.Token);
            }

            _requests.Wake();
            var clock = new ConnectionHeartbeat(_time, sessionConnection.Timeout, sessionConnection.Connection);
            await RunConnectionAsync(sessionConnection, clock, end);
        }
        catch (Exception e) when (e is OperationCanceledException or ServerConnectionException or FormatException)
        {
            // Either another server was found, or this connection was lost.
            return;
        }
        finally
        {
            await sessionConnection.Connection.DisposeAsync();
        }
    }
}
