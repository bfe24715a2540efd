using System.Buffers;
using System.Buffers.Binary;
using System.IO.Pipelines;
using GrainKeeper.Common.AtomicCommit;
using GrainKeeper.Common.Jute;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Limits;
using GrainKeeper.Silo.Configuration;

namespace GrainKeeper.Silo.Endpoint;

/// <summary>
/// The handshake with a native GrainKeeper client. It precedes the ConnectRequest, and carries information that ZooKeeper's protocol does
/// not have.
/// </summary>
internal sealed class NativeClientHandshake
{
    private const int PrefixLength = 2 * sizeof(int);
    private const int MaxCallSize = (TransactionDescriptor.MaxParticipants + 1) * TransactionRequest.MaxPayload;
    private readonly HandshakeRequest _opening;
    private readonly ServerConfiguration _server;

    private NativeClientHandshake(HandshakeRequest opening, ServerConfiguration server) => (_opening, _server) = (opening, server);

    /// <summary>Whether the client opens the connection for calls, without a session.</summary>
    public bool IsForCalls => _opening.IsForCalls;

    /// <summary>What the client states about itself.</summary>
    public ClientName Name => _opening.Name;

    /// <summary>The requested tree.</summary>
    public string Tree => _opening.Tree;

    /// <summary>The number of responses to keep for a session that the client creates.</summary>
    public int ReplyCacheSize => _opening.ReplyCacheSize;

    /// <summary>Returns the reason to refuse the client independently of the tree; null when the client is acceptable.</summary>
    /// <param name="other">See <see cref="IReplicaConnections.OtherEnsemble"/>.</param>
    public string? FindRefusal(string? other) => _opening switch
    {
        { Ensemble: var named } when named != _server.ClusterId && named != other =>
            $"this is a server of ensemble '{_server.ClusterId}', not of '{named}' (clusterId)",
        { IsForCalls: true, Description: HandshakeRequest.OfPairedServer } => null,
        _ => OldestRelease.FindRefusalOfClient(Name.Version),
    };

    /// <summary>Reads the first message of a native client.</summary>
    /// <param name="input">The connection's input.</param>
    /// <param name="server">This server.</param>
    /// <returns>Null when the connection has ended or starts with something else, which remains unread.</returns>
    /// <exception cref="JuteFormatException">The message is malformed.</exception>
    public static async ValueTask<NativeClientHandshake?> TryReadAsync(PipeReader input, ServerConfiguration server)
    {
        var read = await input.ReadAtLeastAsync(sizeof(int), CancellationToken.None).ConfigureAwait(false);
        if (read.Buffer.Length < PrefixLength && CanBeOpening(read.Buffer))
        {
            input.AdvanceTo(read.Buffer.Start, read.Buffer.End);
            read = await input.ReadAtLeastAsync(PrefixLength, CancellationToken.None).ConfigureAwait(false);
        }

        if (LengthOf(read.Buffer) is not { } length)
        {
            input.AdvanceTo(read.Buffer.Start);
            return null;
        }

        if (length is < 0 or > HandshakeRequest.MaxBytes)
        {
            throw new JuteFormatException($"the opening of a connection has {length} bytes, at most {HandshakeRequest.MaxBytes} are allowed");
        }

        input.AdvanceTo(read.Buffer.Start);
        read = await input.ReadAtLeastAsync(sizeof(int) + length, CancellationToken.None).ConfigureAwait(false);
        if (read.Buffer.Length < sizeof(int) + length)
        {
            input.AdvanceTo(read.Buffer.Start);
            return null;
        }

        var frame = read.Buffer.Slice(sizeof(int), length);
        var opening = Read(frame.ToArray());
        input.AdvanceTo(frame.End);
        return new NativeClientHandshake(opening, server);
    }

    /// <summary>
    /// Returns the limits of the connection. A connection for calls has a higher frame size limit, because a transaction may be larger than a node.
    /// </summary>
    public ClientEndpointOptions LimitsOf(ClientEndpointOptions options, ClientMemoryLimiter memory) =>
        IsForCalls ? options with { MaxFrame = (int)Math.Max(options.MaxFrame, Math.Min(MaxCallSize, memory.Limit / 4)) } : options;

    /// <summary>Responds to the handshake. Nothing else may have been written before.</summary>
    /// <param name="output">The connection's output.</param>
    /// <param name="refusal">The reason to refuse the client; null when it is accepted.</param>
    public async ValueTask AnswerAsync(PipeWriter output, string? refusal)
    {
        Write(output, w => new HandshakeResponse(_server.Self.Value, refusal ?? string.Empty).Write(w));
        await output.FlushAsync(CancellationToken.None).ConfigureAwait(false);
    }

    /// <summary>Writes the reason why the connection ends, as its last message. It is sent when the output is completed.</summary>
    public static void WriteReason(PipeWriter output, string reason) => Write(output, w =>
    {
        w.WriteInt(ReservedXid.Closing);
        w.WriteString(reason);
    });

    private static void Write(PipeWriter output, Action<JuteWriter> write)
    {
        var frame = new ArrayBufferWriter<byte>(64);
        write(new JuteWriter(frame));
        var writer = new JuteWriter(output);
        writer.WriteBuffer(frame.WrittenSpan);
    }

    // Whether the length prefix is in the range of a native handshake. If it is not, the caller need not wait for more data, and can refuse an
    // invalid length at once.
    private static bool CanBeOpening(ReadOnlySequence<byte> buffer)
    {
        if (buffer.Length < sizeof(int))
        {
            return false;
        }

        Span<byte> prefix = stackalloc byte[sizeof(int)];
        buffer.Slice(0, sizeof(int)).CopyTo(prefix);
        return BinaryPrimitives.ReadInt32BigEndian(prefix) is >= sizeof(int) and <= HandshakeRequest.MaxBytes;
    }

    /// <returns>The length of the native handshake with which the connection starts; null when it starts with something else.</returns>
    private static int? LengthOf(ReadOnlySequence<byte> buffer)
    {
        if (buffer.Length < PrefixLength)
        {
            return null;
        }

        Span<byte> prefix = stackalloc byte[PrefixLength];
        buffer.Slice(0, PrefixLength).CopyTo(prefix);
        return BinaryPrimitives.ReadInt32BigEndian(prefix[sizeof(int)..]) == HandshakeRequest.Magic ? BinaryPrimitives.ReadInt32BigEndian(prefix) : null;
    }

    private static HandshakeRequest Read(byte[] frame)
    {
        var reader = new JuteReader(frame);
        return HandshakeRequest.Read(ref reader);
    }
}
