using System.Buffers;
using GrainKeeper.Common.Calls;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica;
using GrainKeeper.Grains.Limits;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Grains.Clients;

/// <summary>
/// A client's connection for the requests that <see cref="ServerCallHandler"/> answers. Each call is answered as soon as it completes,
/// independently of earlier calls. The number of calls in progress is limited; further calls wait at the client. Thread-safe.
/// </summary>
internal sealed class ServerCallConnection(ServerCallHandler calls, IConnectionSink sink, CallingClient client)
    : IReplicaConnection
{
    /// <summary>The limit of the weights of all calls in progress: 64 calls, or 512 small submissions.</summary>
    private const int MaxInFlight = 512;
    private const int FullWeight = 8;
    private const int SmallCall = 4 * 1024;
    private const int MaxReasonLength = 500;

    /// <summary>The timeout of a call. It is longer than the longest wait for the outcome of a transaction.</summary>
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(30);

    private readonly Lock _gate = new();
    private TaskCompletionSource? _capacity;
    private int _inFlight;
    private bool _isFlushQueued;
    private bool _ended;

    /// <inheritdoc/>
    public ConnectionId Id { get; } = ConnectionIdGenerator.Next();

    /// <inheritdoc/>
    public bool TryPost(IReadOnlyList<ReadOnlyMemory<byte>> frames)
    {
        var weight = frames.Sum(WeightOf);
        lock (_gate)
        {
            if (_ended || (_inFlight > 0 && _inFlight + weight > MaxInFlight))
            {
                return false;
            }

            _inFlight += weight;
        }

        foreach (var frame in frames)
        {
            // Answer on the thread pool, because the calling thread reads from many connections.
            ThreadPool.UnsafeQueueUserWorkItem(static call => _ = call.Connection.AnswerAsync(call.Frame), (Connection: this, Frame: frame), preferLocal: false);
        }

        return true;
    }

    /// <inheritdoc/>
    public async ValueTask<bool> WaitToPostAsync(CancellationToken cancellationToken)
    {
        Task drained;
        lock (_gate)
        {
            if (_ended || _inFlight == 0)
            {
                return !_ended;
            }

            _capacity ??= new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
            drained = _capacity.Task;
        }

        await drained.WaitAsync(cancellationToken).ConfigureAwait(false);
        return true;
    }

    /// <inheritdoc/>
    public void Close()
    {
        lock (_gate)
        {
            _ended = true;
        }
    }

    private async Task AnswerAsync(ReadOnlyMemory<byte> frame)
    {
        var (xid, weight) = (0, WeightOf(frame));
        var (error, answer) = (ErrorCode.Ok, default(CallWriter));
        var isForStandby = false;
        try
        {
            var (number, type) = Header(frame.Span);
            xid = number;
            answer = await calls.AnswerAsync(type, frame[RequestHeader.Size..], client)
                .WaitAsync(CallTimeout).ConfigureAwait(false);

            // Such a call has a large answer only if its request was signed with the key of the pair.
            isForStandby = type == OpCode.AskStandby && answer?.Written.Length > StandbyAnswerLimiter.MaxOrdinaryBytes;
            if (answer is null)
            {
                (error, answer) = (ErrorCode.Unimplemented, Reason($"this server does not know call {(int)type}"));
            }
        }
        catch (UnauthorizedAccessException e)
        {
            (error, answer) = (ErrorCode.NoAuth, Reason(e.Message));
        }
        catch (Exception e)
        {
            // Any exception of the servers' grains is returned to the caller, as with a call over a gateway.
            (error, answer) = (e is JuteFormatException ? ErrorCode.MarshallingError : ErrorCode.SystemError, Reason(e.Message));
        }

        Send(xid, weight, error, answer.Written.Span, isForStandby);
    }

    private static ReadOnlySpan<byte> Frame(int xid, ErrorCode error, ReadOnlySpan<byte> answer)
    {
        var frame = new ArrayBufferWriter<byte>(sizeof(int) + ReplyHeader.Size + answer.Length);
        var writer = new JuteWriter(frame);
        writer.WriteInt(ReplyHeader.Size + answer.Length);
        new ReplyHeader(xid, 0, error).Write(writer);
        writer.WriteRaw(answer);
        return frame.WrittenSpan;
    }

    private void Send(int xid, int weight, ErrorCode error, ReadOnlySpan<byte> answer, bool isForStandby)
    {
        var frame = Frame(xid, error, answer);
        TaskCompletionSource? drained;
        lock (_gate)
        {
            _inFlight -= weight;
            drained = _capacity;
            _capacity = null;
            if (!_ended && (isForStandby ? TryWriteForStandby(xid, frame) : sink.TryWrite(frame)))
            {
                ScheduleFlush();
            }
            else if (!_ended)
            {
                _ended = true;
                sink.Close("the client reads its answers too slowly");
            }
        }

        drained?.TrySetResult();
    }

    private bool TryWriteForStandby(int xid, ReadOnlySpan<byte> frame)
    {
        const string Full = "this server has no memory for a further large answer until it has sent the others";
        return sink is not IStandbyAnswerSink large
            ? sink.TryWrite(frame)
            : large.TryWriteForStandby(frame)
                || sink.TryWrite(Frame(xid, ErrorCode.SystemError, Reason(Full).Written.Span));
    }

    // Calls that have completed together are still queued in the thread pool, so their answers share one send.
    private void ScheduleFlush()
    {
        if (_inFlight == 0)
        {
            sink.Flush();
        }
        else if (!_isFlushQueued)
        {
            _isFlushQueued = true;
            ThreadPool.UnsafeQueueUserWorkItem(static self => self.Flush(), this, preferLocal: false);
        }
    }

    private void Flush()
    {
        lock (_gate)
        {
            _isFlushQueued = false;
            if (!_ended)
            {
                sink.Flush();
            }
        }
    }

    // Such calls and their answers take little memory, and more concurrent transactions share more rounds.
    private static int WeightOf(ReadOnlyMemory<byte> frame) =>
        frame.Length is >= RequestHeader.Size and <= SmallCall
        && Header(frame.Span).Type is OpCode.AllotTransaction or OpCode.SubmitTransaction
            ? 1
            : FullWeight;

    private static (int Xid, OpCode Type) Header(ReadOnlySpan<byte> frame)
    {
        var reader = new JuteReader(frame);
        var header = RequestHeader.Read(ref reader);
        return (header.Xid, header.Type);
    }

    private static CallWriter Reason(string message)
    {
        var reason = new CallWriter();
        reason.Text(message.Length <= MaxReasonLength ? message : message[..MaxReasonLength]);
        return reason;
    }
}

/// <summary>A sink that can send large answers to the other ensemble of a pair.</summary>
internal interface IStandbyAnswerSink : IConnectionSink
{
    /// <summary>Adds a frame that counts for <see cref="StandbyAnswerLimiter"/>, instead of clients' limits.</summary>
    /// <returns>False if that limit is reached. The connection can still be used.</returns>
    bool TryWriteForStandby(ReadOnlySpan<byte> frame);
}
