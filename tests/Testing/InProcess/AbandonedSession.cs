using System.Buffers;
using System.Buffers.Binary;
using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Testing.InProcess;

/// <summary>A client of a ZooKeeper port that creates an ephemeral node and then sends nothing more.</summary>
public sealed class AbandonedSession : IDisposable
{
    private const int World = 31;
    private readonly Socket _socket;

    private AbandonedSession(Socket socket, string path)
    {
        _socket = socket;
        Path = path;
    }

    public string Path { get; }

    public long Id { get; private set; }

    /// <summary>The negotiated session timeout.</summary>
    public TimeSpan Timeout { get; private set; }

    /// <summary>A timestamp (<see cref="Stopwatch.GetTimestamp"/>) taken before the last request was sent. No server received that request earlier.</summary>
    public long Sending { get; private set; }

    /// <summary>A timestamp taken after the last request was answered. No server received a later one.</summary>
    public long Answered { get; private set; }

    /// <returns>Null if the server ends the connection or the session first, as after a stall of the machine.</returns>
    public static async Task<AbandonedSession?> TryMakeAsync(int port, string path, TimeSpan timeout)
    {
        var socket = new Socket(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        var session = new AbandonedSession(socket, path);
        try
        {
            using var limit = new CancellationTokenSource(TimeSpan.FromSeconds(60));
            await socket.ConnectAsync(IPAddress.Loopback, port, limit.Token);
            await session.BeginAsync((int)timeout.TotalMilliseconds, limit.Token);
            return session;
        }
        catch (Exception e) when (e is EndOfStreamException or SocketException)
        {
            session.Dispose();
            return null;
        }
        catch
        {
            session.Dispose();
            throw;
        }
    }

    /// <summary>Closes the connection like the operating system does for a killed process, without closing the session.</summary>
    public void Dispose() => _socket.Close(timeout: 0);

    private async Task BeginAsync(int timeout, CancellationToken cancellationToken)
    {
        ReadSession(
            await AskAsync(w => new ConnectRequest(0, 0, timeout, 0, new byte[16], false).Write(w), cancellationToken));
        Sending = Stopwatch.GetTimestamp();
        var answer = await AskAsync(
            w =>
            {
                new RequestHeader(1, OpCode.Create).Write(w);
                w.WriteString(Path);
                w.WriteBuffer([]);
                w.WriteInt(1);
                w.WriteInt(World);
                w.WriteString("world");
                w.WriteString("anyone");
                w.WriteInt((int)CreateMode.Ephemeral);
            },
            cancellationToken);
        Answered = Stopwatch.GetTimestamp();
        if (ReadError(answer) == ErrorCode.SessionExpired)
        {
            throw new EndOfStreamException();
        }

        Assert.Equal(ErrorCode.Ok, ReadError(answer));
    }

    private async Task<byte[]> AskAsync(Action<JuteWriter> write, CancellationToken cancellationToken)
    {
        var body = new ArrayBufferWriter<byte>();
        write(new JuteWriter(body));
        var frame = new ArrayBufferWriter<byte>();
        new JuteWriter(frame).WriteBuffer(body.WrittenSpan);
        await _socket.SendAsync(frame.WrittenMemory, cancellationToken);
        return await ReadAsync(BinaryPrimitives.ReadInt32BigEndian(await ReadAsync(sizeof(int), cancellationToken)), cancellationToken);
    }

    private async Task<byte[]> ReadAsync(int length, CancellationToken cancellationToken)
    {
        var bytes = new byte[length];
        for (var read = 0; read < length;)
        {
            var count = await _socket.ReceiveAsync(bytes.AsMemory(read), cancellationToken);
            read += count > 0 ? count : throw new EndOfStreamException();
        }

        return bytes;
    }

    private void ReadSession(byte[] answer)
    {
        var reader = new JuteReader(answer);
        var response = ConnectResponse.Read(ref reader);
        (Id, Timeout) = (response.SessionId, TimeSpan.FromMilliseconds(response.Timeout));
    }

    private static ErrorCode ReadError(byte[] answer)
    {
        var reader = new JuteReader(answer);
        return ReplyHeader.Read(ref reader).Error;
    }
}
