using System.Buffers;
using System.IO.Pipelines;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Silo.Membership;
using GrainKeeper.Silo.Transport;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.Options;
using Orleans.Configuration;
using Orleans.Metadata;
using Orleans.Serialization.Buffers;

namespace GrainKeeper.Silo.Endpoint;

/// <summary>
/// Middleware of the gateway port for Orleans clients. Closes a connection before Orleans reads a message that could
/// disturb the server's grains. Messages for users' grains and grain services pass unchanged, unless they name a silo
/// as their sender.
/// </summary>
/// <remarks>
/// A grain call filter cannot do this. Orleans accepts any sender in a client's message, and it deactivates a grain
/// before any filter runs if a message requests a later version of an interface.
/// <para>It reads the start of Orleans' message header, because Orleans has no public hook at that point.
/// AdmissionTests sends a real client's messages through it, and fails if a new version of Orleans changes the
/// layout.</para>
/// </remarks>
internal sealed partial class OrleansClientMiddleware(
    ClientEndpointOptions options,
    IOptions<GrainTypeOptions> grains,
    GrainTypeResolver types,
    ILogger<OrleansClientMiddleware> log)
{
    // The bits of the first field of Orleans' message header.
    private const uint HasInterfaceVersion = 1 << 5;
    private const uint Direction = 0xF << 16;
    private const uint Response = 2 << 16;

    private readonly WarningRateLimiter _warnings = new();

    // Not a hash set: the hash code of a received type is chosen by the client.
    private readonly GrainType[] _serverGrains =
    [
        .. grains.Value.Classes
            .Where(c => ServerGrainFilter.IsServerGrain(c) || c.IsAssignableTo(typeof(IManagementGrain)))
            .Select(types.GetGrainType),
    ];

    public async Task RunAsync(ConnectionContext connection, ConnectionDelegate next)
    {
        if (!options.AcceptsOrleansClients)
        {
            Report(
                connection,
                "gateway.orleansClients is false, which is its default if clients must authenticate. Use "
                    + "GrainKeeper.Client, or set the key to true, which opens your own grains to every client");
            return;
        }

        var transport = connection.Transport;
        connection.Transport = new DuplexPipe(new OrleansHeaderReader(transport.Input, Check), transport.Output);
        try
        {
            await next(connection);
        }
        finally
        {
            connection.Transport = transport;
        }

        void Check(ReadOnlySequence<byte> header)
        {
            if (FindRefusal(header) is { } refusal)
            {
                Report(connection, refusal);
                throw new ConnectionAbortedException(refusal);
            }
        }
    }

    /// <summary>Returns why a client must not send a message; null if it may.</summary>
    /// <param name="header">The message's header. It starts with flags, a number, the sender and the target.</param>
    internal string? FindRefusal(ReadOnlySequence<byte> header)
    {
        var reader = Reader.Create(header, session: null!);
        var flags = reader.ReadUInt32();
        reader.ReadInt64();
        var sender = new GrainId(new GrainType(IdSpanCodec.ReadRaw(ref reader)), IdSpanCodec.ReadRaw(ref reader));
        var target = new GrainType(IdSpanCodec.ReadRaw(ref reader));
        var (isRequest, isForServer) = ((flags & Direction) != Response, Array.IndexOf(_serverGrains, target) >= 0);
        if ((isRequest || isForServer) && !ServerGrainFilter.IsGatewayClient(sender))
        {
            return "it calls a grain in the name of a silo";
        }

        if (isForServer)
        {
            var isVersioned = (flags & HasInterfaceVersion) != 0;
            return isVersioned ? "it requests an interface version that the server's grains lack" : null;
        }

        // Clients need the list of grain types. The test hooks exist only in Orleans' test cluster.
        var isInternal = target.IsSystemTarget()
            && !target.IsGrainService()
            && target.ToString() is not ("sys.svc.manifest" or "sys.svc.test.hooks");
        return isInternal && isRequest ? "it calls a system target that only silos use" : null;
    }

    private void Report(ConnectionContext connection, string reason)
    {
        if (_warnings.ShouldWarn(reason))
        {
            LogRefused(connection.RemoteEndPoint?.ToString(), reason);
        }
    }

    [LoggerMessage(LogLevel.Warning, "Orleans client {Client} is disconnected: {Reason}.")]
    private partial void LogRefused(string? client, string reason);
}

/// <summary>
/// The input of an Orleans connection. Passes each message header to a check before the reader receives its end. The
/// connection starts with a preamble and its length. Each message then starts with the lengths of header and body.
/// </summary>
/// <param name="input">The input, before the preamble.</param>
/// <param name="check">Throws to end the connection.</param>
internal sealed class OrleansHeaderReader(PipeReader input, Action<ReadOnlySequence<byte>> check) : PipeReader
{
    private ReadOnlySequence<byte> _buffer;
    private bool _hasPreamble;

    // The offset of the next unchecked frame from the first unconsumed byte. It may be beyond the buffer.
    private long _next;

    public override async ValueTask<ReadResult> ReadAsync(CancellationToken cancellationToken = default) =>
        Inspect(await input.ReadAsync(cancellationToken).ConfigureAwait(false));

    public override bool TryRead(out ReadResult result)
    {
        if (!input.TryRead(out result))
        {
            return false;
        }

        Inspect(result);
        return true;
    }

    public override void AdvanceTo(SequencePosition consumed) => AdvanceTo(consumed, consumed);

    public override void AdvanceTo(SequencePosition consumed, SequencePosition examined)
    {
        _next -= _buffer.Slice(0, consumed).Length;
        _buffer = default;
        input.AdvanceTo(consumed, examined);
    }

    public override void CancelPendingRead() => input.CancelPendingRead();

    public override void Complete(Exception? exception = null) => input.Complete(exception);

    private ReadResult Inspect(ReadResult result)
    {
        _buffer = result.Buffer;
        var reader = new SequenceReader<byte>(_buffer);
        while (_next < reader.Length)
        {
            reader.Advance(_next - reader.Consumed);
            if (!reader.TryReadLittleEndian(out int length))
            {
                break;
            }

            // Negative lengths count as huge ones. Orleans refuses both.
            var bodyLength = 0;
            if (_hasPreamble)
            {
                if (!reader.TryReadLittleEndian(out bodyLength) || reader.Remaining < (uint)length)
                {
                    break;
                }

                check(reader.UnreadSequence.Slice(0, length));
            }

            _hasPreamble = true;
            _next = reader.Consumed + (uint)length + (uint)bodyLength;
        }

        return result;
    }
}
