using GrainKeeper.Core.Quorum;
using Microsoft.AspNetCore.Connections;

namespace GrainKeeper.Silo.Membership;

/// <summary>Middleware of the silo port. Separates hello connections from those of Orleans.</summary>
internal sealed partial class HelloListener(
    PeerAdmission admission, GrainCallConnections calls, Lazy<HelloAuthenticator> role, ILogger<HelloListener> logger)
{
    private readonly WarningRateLimiter _warnings = new(maxSubjects: 100);
    private int _handshakes;

    public async Task RunAsync(ConnectionContext context, ConnectionDelegate next)
    {
        var pipe = new HelloPipe(context.Transport);
        byte? version;
        using (var timeout = CancellationTokenSource.CreateLinkedTokenSource(context.ConnectionClosed))
        {
            timeout.CancelAfter(HelloProtocol.HandshakeTimeout);
            try
            {
                version = await pipe.TryReadPrefaceAsync(timeout.Token);
            }
            catch (Exception e) when (e is OperationCanceledException or HelloException)
            {
                context.Abort();
                return;
            }
        }

        if (version is null or HelloProtocol.GrainCalls)
        {
            try
            {
                await (version is null
                    ? calls.AcceptWithoutProofAsync(context, next)
                    : calls.AcceptAsync(context, pipe, next));
            }
            catch (Exception e) when (e is HelloException or OperationCanceledException)
            {
                Report(context, e is HelloException ? e.Message : "it did not prove the ensemble's secret in time");
                context.Abort();
            }

            return;
        }

        try
        {
            var identity = await AcceptAsync(context, pipe, version.Value);
            await admission.RunAsync(context, pipe, identity, dialled: false);
        }
        catch (HelloException e)
        {
            Report(context, e.Message);
        }
        catch (OperationCanceledException)
        {
            // The other side has disconnected, or was too slow.
        }
        finally
        {
            // The output may still contain the last message, for example a refusal. Completing the output sends it before the socket is
            // closed.
            await context.Transport.Output.CompleteAsync();
        }
    }

    private async Task<HelloIdentity> AcceptAsync(ConnectionContext context, HelloPipe pipe, byte version)
    {
        if (Interlocked.Increment(ref _handshakes) > HelloProtocol.MaxHandshakes)
        {
            Interlocked.Decrement(ref _handshakes);
            throw new HelloException($"more than {HelloProtocol.MaxHandshakes} handshakes are in progress");
        }

        try
        {
            using var timeout = CancellationTokenSource.CreateLinkedTokenSource(context.ConnectionClosed);
            timeout.CancelAfter(HelloProtocol.HandshakeTimeout);
            try
            {
                var identity = await HelloHandshake.AcceptAsync(pipe, role.Value, version, timeout.Token);
                CompareLists(identity);
                return identity;
            }
            catch (OperationCanceledException) when (timeout.IsCancellationRequested && !context.ConnectionClosed.IsCancellationRequested)
            {
                throw new HelloException($"the handshake took longer than {HelloProtocol.HandshakeTimeout.TotalSeconds} s");
            }
        }
        finally
        {
            Interlocked.Decrement(ref _handshakes);
        }
    }

    private void CompareLists(HelloIdentity identity)
    {
        if (role.Value.ListsAreStatic && identity.ListDigest != role.Value.ListDigest && _warnings.ShouldWarn($"list {identity.From}"))
        {
            LogOtherList(identity.From);
        }
    }

    private void Report(ConnectionContext context, string reason)
    {
        if (_warnings.ShouldWarn(reason))
        {
            LogRefused(context.RemoteEndPoint?.ToString(), reason);
        }
    }

    [LoggerMessage(LogLevel.Warning, "A connection from {Remote} to the silo port was refused: {Reason}.")]
    private partial void LogRefused(string? remote, string reason);

    [LoggerMessage(LogLevel.Warning, "Server {Peer} runs with another server list (ports, roles, weights or groups differ): make the lists equal.")]
    private partial void LogOtherList(ServerId peer);
}
