using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.IO.Pipelines;
using System.Net;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using System.Text;
using GrainKeeper.Core.Jute;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Benchmarks.Service;

/// <summary>
/// A client of ZooKeeper's protocol that only batches requests and matches replies. It validates nothing, and does not
/// survive a lost connection. Its lock is the textbook recipe.
/// </summary>
internal sealed class MinimalClient(Socket socket) : IStore
{
    private const int SessionTimeout = 30_000;
    private const int NotificationXid = -1;
    private const int ReplyHeaderSize = 16;

    private readonly ArrayBufferWriter<byte> _output = new();
    private readonly ConcurrentQueue<TaskCompletionSource<byte[]?>> _replies = new();
    private TaskCompletionSource? _watch;
    private int _xid;

    /// <summary>One entry with all permissions for <c>world:anyone</c>.</summary>
    private static ReadOnlySpan<byte> OpenAcl => "\0\0\0\u0001\0\0\0\u001f\0\0\0\u0005world\0\0\0\u0006anyone"u8;

    public static async Task<IStore> ConnectAsync(string server)
    {
        var socket = new Socket(SocketType.Stream, ProtocolType.Tcp) { NoDelay = true };
        await socket.ConnectAsync(IPEndPoint.Parse(server));

        // A ConnectRequest in which only the length, the timeout and the length of the password are not zero.
        var request = new byte[49];
        (request[3], request[31]) = (45, 16);
        BinaryPrimitives.WriteInt32BigEndian(request.AsSpan(16), SessionTimeout);
        var stream = new NetworkStream(socket);
        await stream.WriteAsync(request);
        await stream.ReadExactlyAsync(request.AsMemory(0, 41));
        var client = new MinimalClient(socket);
        _ = Task.WhenAny(client.ReceiveAsync(PipeReader.Create(stream, new(bufferSize: 1 << 16))), client.PingAsync())
            .ContinueWith(ended => Environment.FailFast($"{ended.Result.Exception}"), TaskScheduler.Default);
        return client;
    }

    public Task CreateAsync(string key, byte[] value) => SendAsync(OpCode.Create, key, value);

    public Task GetAsync(string key) => SendAsync(OpCode.GetData, key);

    public Task SetAsync(string key, byte[] value) => SendAsync(OpCode.SetData, key, value);

    public async Task LockAsync(string name, Func<Task> work)
    {
        byte[]? created;
        while ((created = await SendAsync(OpCode.Create, $"{name}/n", mode: CreateMode.EphemeralSequential)) is null)
        {
            await CreateAsync(name, []);
        }

        var entry = Encoding.UTF8.GetString(created.AsSpan(sizeof(int)));
        var number = created[(sizeof(int) + name.Length + 1)..];
        while (FindPredecessor((await SendAsync(OpCode.GetChildren, name))!, number) is { } predecessor)
        {
            _watch = new(TaskCreationOptions.RunContinuationsAsynchronously);
            var exists = await SendAsync(OpCode.GetData, $"{name}/{predecessor}", watch: true) is not null;
            await (exists ? _watch.Task : Task.CompletedTask);
        }

        await work();
        await SendAsync(OpCode.Delete, entry);
    }

    private static string? FindPredecessor(byte[] listing, byte[] own)
    {
        ReadOnlySpan<byte> best = [];
        for (var rest = listing.AsSpan(sizeof(int)); !rest.IsEmpty;)
        {
            ReadOnlySpan<byte> name = rest.Slice(sizeof(int), BinaryPrimitives.ReadInt32BigEndian(rest));
            rest = rest[(sizeof(int) + name.Length)..];
            best = name.SequenceCompareTo(own) < 0 && name.SequenceCompareTo(best) > 0 ? name : best;
        }

        return best.IsEmpty ? null : Encoding.UTF8.GetString(best);
    }

    /// <returns>The body of the reply; null if the node is missing or exists already.</returns>
    private Task<byte[]?> SendAsync(
        OpCode type, string path, byte[]? data = null, CreateMode mode = default, bool watch = false)
    {
        var reply = new TaskCompletionSource<byte[]?>(TaskCreationOptions.RunContinuationsAsynchronously);
        lock (_output)
        {
            var start = _output.WrittenCount;
            WriteInt(0);
            WriteInt(++_xid);
            WriteInt((int)type);
            WriteInt(Encoding.UTF8.GetByteCount(path));
            Encoding.UTF8.GetBytes(path, _output);
            switch (type)
            {
                case OpCode.Create:
                    WriteBuffer(data);
                    _output.Write(OpenAcl);
                    WriteInt((int)mode);
                    break;
                case OpCode.SetData:
                    WriteBuffer(data);
                    WriteInt(-1);
                    break;
                case OpCode.Delete:
                    WriteInt(-1);
                    break;
                default:
                    _output.Write([watch ? (byte)1 : (byte)0]);
                    break;
            }

            var frame = MemoryMarshal.AsMemory(_output.WrittenMemory).Span[start..];
            BinaryPrimitives.WriteInt32BigEndian(frame, frame.Length - sizeof(int));
            _replies.Enqueue(reply);
            _ = start == 0 && ThreadPool.UnsafeQueueUserWorkItem(static c => c.Flush(), this, preferLocal: false);
        }

        return reply.Task;
    }

    private void WriteInt(int value)
    {
        BinaryPrimitives.WriteInt32BigEndian(_output.GetSpan(sizeof(int)), value);
        _output.Advance(sizeof(int));
    }

    private void WriteBuffer(ReadOnlySpan<byte> data)
    {
        WriteInt(data.Length);
        _output.Write(data);
    }

    private void Flush()
    {
        lock (_output)
        {
            socket.Send(_output.WrittenSpan);
            _output.ResetWrittenCount();
        }
    }

    private async Task PingAsync()
    {
        using var timer = new PeriodicTimer(TimeSpan.FromMilliseconds(SessionTimeout / 3));
        while (await timer.WaitForNextTickAsync())
        {
            await GetAsync("/");
        }
    }

    private async Task ReceiveAsync(PipeReader input)
    {
        while (await input.ReadAsync() is { IsCompleted: false, Buffer: var bytes })
        {
            var frames = new SequenceReader<byte>(bytes);
            var done = bytes.Start;
            while (frames.TryReadBigEndian(out int length) && frames.TryReadExact(length, out var frame))
            {
                Complete(frame.IsSingleSegment ? frame.FirstSpan : frame.ToArray());
                done = frames.Position;
            }

            input.AdvanceTo(done, bytes.End);
        }

        throw new EndOfStreamException();
    }

    private void Complete(ReadOnlySpan<byte> frame)
    {
        var error = (ErrorCode)BinaryPrimitives.ReadInt32BigEndian(frame[(ReplyHeaderSize - sizeof(int))..]);
        if (error is not (ErrorCode.Ok or ErrorCode.NoNode or ErrorCode.NodeExists))
        {
            throw new IOException($"a request has failed with {error}");
        }

        if (BinaryPrimitives.ReadInt32BigEndian(frame) == NotificationXid)
        {
            _watch!.SetResult();
        }
        else if (_replies.TryDequeue(out var reply))
        {
            reply.SetResult(error == ErrorCode.Ok ? frame[ReplyHeaderSize..].ToArray() : null);
        }
    }
}
