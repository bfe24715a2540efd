using System.Runtime.CompilerServices;
using GrainKeeper.Contracts.Trees;

namespace GrainKeeper.Client.Connections;

/// <summary>A virtual connection to a replica: numbered batches of frames over grain calls.</summary>
internal sealed class GrainConnection(IGrainFactory grains, IZNodeTreeGrain replica, int server, long number)
    : IServerConnection
{
    private const int MaxRetries = 3;
    private static readonly TimeSpan MinRetryDelay = TimeSpan.FromMilliseconds(5);
    private static readonly TimeSpan MaxRetryDelay = TimeSpan.FromMilliseconds(200);

    /// <summary>How long a receive waits on the server; short enough that the server does not treat the connection as idle.</summary>
    private const int WaitMilliseconds = 5_000;

    private long _sent;
    private long _received;
    private int _disposed;

    public int Server => server;

    /// <summary>Continues on the thread pool, because a grain call runs the program's filters and loggers.</summary>
    internal static ConfiguredTaskAwaitable LeaveSessionThread() =>
        Task.CompletedTask.ConfigureAwait(ConfigureAwaitOptions.ForceYielding);

    public async ValueTask SendAsync(ReadOnlyMemory<byte> frames, CancellationToken cancellationToken)
    {
        await LeaveSessionThread();
        var batch = new FrameBatch(++_sent, frames.ToArray());
        var pause = MinRetryDelay;
        while (true)
        {
            var outcome = await RetryAfterTimeoutAsync(
                () => GrainInvoker.InvokeAsync(grains, _ => replica.Send(number, batch), cancellationToken))
                .ConfigureAwait(false);
            switch (outcome)
            {
                case SendOutcome.Accepted:
                    return;
                case SendOutcome.Busy:
                    await Task.Delay(pause, cancellationToken).ConfigureAwait(false);
                    pause = pause * 2 < MaxRetryDelay ? pause * 2 : MaxRetryDelay;
                    break;
                default:
                    throw new ServerConnectionException(await GetCloseReasonAsync(cancellationToken).ConfigureAwait(false));
            }
        }
    }

    public async ValueTask<ReadOnlyMemory<byte>> ReceiveAsync(CancellationToken cancellationToken)
    {
        await LeaveSessionThread();
        var batch = await RetryAfterTimeoutAsync(() => ReceiveAsync(WaitMilliseconds, cancellationToken)).ConfigureAwait(false);
        if (batch.Bytes.Length > 0)
        {
            _received = batch.Number;
            return batch.Bytes;
        }

        return batch.ClosedReason is null ? default(ReadOnlyMemory<byte>) : throw new ServerConnectionException(batch.ClosedReason);
    }

    public async ValueTask DisposeAsync()
    {
        if (Interlocked.Exchange(ref _disposed, 1) != 0)
        {
            return;
        }

        await LeaveSessionThread();
        try
        {
            await GrainInvoker.InvokeAsync(
                grains,
                async _ => { await replica.CloseConnection(number).ConfigureAwait(false); return true; },
                CancellationToken.None,
                TimeSpan.FromSeconds(1)).ConfigureAwait(false);
        }
        catch (Exception e) when (e is ServerConnectionException or TimeoutException)
        {
            // The server closes idle connections by itself.
        }
    }

    private Task<ReceivedBatch> ReceiveAsync(int wait, CancellationToken cancellationToken) =>
        GrainInvoker.InvokeAsync(
            grains,
            _ => replica.Receive(number, _received, wait, cancellationToken),
            cancellationToken,
            TimeSpan.FromMilliseconds(wait) + IServerRpcClient.Deadline);

    /// <summary>Reads the reason for which the server closed the connection after a send has failed. Frames that are still unread are dropped.</summary>
    private async Task<string> GetCloseReasonAsync(CancellationToken cancellationToken)
    {
        try
        {
            var batch = await ReceiveAsync(0, cancellationToken).ConfigureAwait(false);
            return batch.ClosedReason ?? "the server has closed the connection";
        }
        catch (TimeoutException)
        {
            return "the server has closed the connection";
        }
    }

    /// <summary>
    /// Repeats a call that has timed out, and so has an unknown outcome. This is safe for both Send and Receive: the
    /// server accepts each batch only once, and keeps outgoing frames until the client has confirmed them.
    /// </summary>
    private async Task<T> RetryAfterTimeoutAsync<T>(Func<Task<T>> call)
    {
        for (var repeat = 0; ; repeat++)
        {
            try
            {
                return await call().ConfigureAwait(false);
            }
            catch (TimeoutException e)
            {
                if (repeat == MaxRetries)
                {
                    throw new ServerConnectionException($"server {server} does not answer", e);
                }
            }
        }
    }
}
