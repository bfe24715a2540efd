using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.IO.Pipelines;
using System.Net;
using System.Net.Sockets;
using System.Runtime.InteropServices;
using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;
using ErrorCode = GrainKeeper.Core.Jute.ErrorCode;

namespace GrainKeeper.Benchmarks.Service;

/// <summary>
/// A client of ZooKeeper's protocol that only batches requests and matches replies. It validates nothing, and does not
/// survive a lost connection. Its lock is the textbook recipe.
/// </summary>
internal sealed class MinimalClient(Socket socket) : IStore
{
    private const int SessionTimeout = 30_000;

    private readonly ArrayBufferWriter<byte> _output = new();
    private readonly ConcurrentQueue<TaskCompletionSource<byte[]?>> _replies = new();
    private TaskCompletionSource? _watch;
    private int _xid;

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
        var reader = new JuteReader(listing);
        scoped ReadOnlySpan<byte> best = [];
        foreach (var name in StringVector.Read(ref reader))
        {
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
            var (start, writer) = (_output.WrittenCount, new JuteWriter(_output));
            writer.WriteInt(0);
            new RequestHeader(++_xid, type).Write(writer);
            writer.WriteString(path);
            switch (type)
            {
                case OpCode.Create:
                    writer.WriteBuffer(data);
                    AclJuteConverter.Write(writer, AclList.Open);
                    writer.WriteInt((int)mode);
                    break;
                case OpCode.SetData:
                    writer.WriteBuffer(data);
                    writer.WriteInt(-1);
                    break;
                case OpCode.Delete:
                    writer.WriteInt(-1);
                    break;
                default:
                    writer.WriteBool(watch);
                    break;
            }

            var frame = MemoryMarshal.AsMemory(_output.WrittenMemory).Span[start..];
            BinaryPrimitives.WriteInt32BigEndian(frame, frame.Length - sizeof(int));
            _replies.Enqueue(reply);
            _ = start == 0 && ThreadPool.UnsafeQueueUserWorkItem(static c => c.Flush(), this, preferLocal: false);
        }

        return reply.Task;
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
        var reader = new JuteReader(frame);
        var header = ReplyHeader.Read(ref reader);
        if (header.Error is not (ErrorCode.Ok or ErrorCode.NoNode or ErrorCode.NodeExists))
        {
            throw new IOException($"a request has failed with {header.Error}");
        }

        if (header.Xid == ReservedXid.Notification)
        {
            _watch!.SetResult();
        }
        else if (_replies.TryDequeue(out var reply))
        {
            reply.SetResult(header.Error == ErrorCode.Ok ? frame[ReplyHeader.Size..].ToArray() : null);
        }
    }
}
