using System.Buffers;
using System.IO.Pipelines;
using System.Text;
using GrainKeeper.Grains.Peers;

namespace GrainKeeper.Silo.Membership;

/// <summary>
/// Reads and writes the frames of a handshake. They have the format of a <see cref="PeerConnection"/>, which uses the same socket afterwards.
/// Supports one reader and one writer at a time.
/// </summary>
internal sealed class HelloPipe(IDuplexPipe transport)
{
    public async Task WritePrefaceAsync(byte version, CancellationToken cancellationToken)
    {
        var span = transport.Output.GetSpan(5);
        HelloProtocol.Magic.CopyTo(span);
        span[4] = version;
        transport.Output.Advance(5);
        await transport.Output.FlushAsync(cancellationToken);
    }

    /// <summary>Reads the first bytes of a connection. They are consumed only if they start a hello.</summary>
    /// <returns>The version of the hello; null for a connection of Orleans, and its data is then unchanged.</returns>
    /// <exception cref="HelloException">The connection ended before the first bytes were complete.</exception>
    public async Task<byte?> TryReadPrefaceAsync(CancellationToken cancellationToken)
    {
        while (true)
        {
            var result = await transport.Input.ReadAsync(cancellationToken);
            var buffer = result.Buffer;
            if (!StartsLikeHello(buffer))
            {
                transport.Input.AdvanceTo(buffer.Start);
                return null;
            }

            if (buffer.Length >= 5)
            {
                var version = buffer.Slice(4, 1).FirstSpan[0];
                transport.Input.AdvanceTo(buffer.GetPosition(5));
                return version;
            }

            transport.Input.AdvanceTo(buffer.Start, buffer.End);
            if (result.IsCompleted || result.IsCanceled)
            {
                throw new HelloException("the connection ended within the first bytes");
            }
        }
    }

    public async Task WriteAsync(HelloFrameType type, ReadOnlyMemory<byte> body, CancellationToken cancellationToken)
    {
        PeerConnection.WriteFrame(transport.Output, (byte)type, body.Span);
        await transport.Output.FlushAsync(cancellationToken);
    }

    public Task WriteRefusalAsync(string reason, CancellationToken cancellationToken)
    {
        var bytes = Encoding.UTF8.GetBytes(reason);
        return WriteAsync(HelloFrameType.Refused, bytes.AsMemory(0, Math.Min(bytes.Length, HelloProtocol.MaxReasonBytes)), cancellationToken);
    }

    /// <summary>Reads one frame.</summary>
    /// <returns>The frame; null when the connection has ended.</returns>
    /// <exception cref="HelloException">The bytes are not a valid frame.</exception>
    public async Task<(HelloFrameType Type, byte[] Body)?> ReadAsync(CancellationToken cancellationToken)
    {
        while (true)
        {
            var result = await transport.Input.ReadAsync(cancellationToken);
            var rest = result.Buffer;
            if (TryReadFrame(ref rest) is { } frame)
            {
                transport.Input.AdvanceTo(rest.Start);
                return frame;
            }

            transport.Input.AdvanceTo(rest.Start, rest.End);
            if (result.IsCompleted || result.IsCanceled)
            {
                return rest.IsEmpty || result.IsCanceled ? null : throw new HelloException("the connection ended within a frame");
            }
        }
    }

    private static (HelloFrameType Type, byte[] Body)? TryReadFrame(ref ReadOnlySequence<byte> input)
    {
        try
        {
            return PeerConnection.TryReadFrame(ref input, HelloProtocol.MaxFrame, out var type, out var body) ? ((HelloFrameType)type, body.ToArray()) : null;
        }
        catch (FormatException e)
        {
            throw new HelloException(e.Message);
        }
    }

    private static bool StartsLikeHello(ReadOnlySequence<byte> buffer)
    {
        Span<byte> start = stackalloc byte[4];
        var count = (int)Math.Min(4, buffer.Length);
        buffer.Slice(0, count).CopyTo(start);
        return start[..count].SequenceEqual(HelloProtocol.Magic[..count]);
    }
}
