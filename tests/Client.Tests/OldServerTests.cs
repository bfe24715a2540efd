using System.Buffers;
using System.Net;
using System.Net.Sockets;
using GrainKeeper.Client.Connections;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Sessions;
using GrainKeeper.Common.Calls;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Servers;
using GrainKeeper.Core.Jute;

namespace GrainKeeper.Client.Tests;

/// <summary>A client refuses a server that is too old, instead of misreading its answers.</summary>
public sealed class OldServerTests
{
    [Theory]
    [InlineData("0.4.0+a5b30a88", "0.4.0")]
    [InlineData("0.9.0-dev.7+6e13b3ec", "0.9.0-dev.7")]
    public async Task Connection_for_calls_is_refused_with_a_remedy(string version, string shown)
    {
        var error = await Assert.ThrowsAsync<ServerConnectionException>(() => OpenForCallsAsync(version));

        Assert.Equal(
            $"the server has version {shown}, and this client needs 0.10.0 or later: "
                + "upgrade the server, or use a client of its version",
            error.Message);
    }

    [Theory]
    [InlineData("0.10.0-dev.412+6bb95b56")]
    [InlineData("1.0.0")]
    public async Task Server_since_0_10_0_is_accepted(string version) =>
        Assert.Equal(version, (await OpenForCallsAsync(version)).Version);

    [Theory]
    [InlineData(1)]
    [InlineData(6)]
    public async Task Node_without_its_last_fields_fails_with_a_remedy(int missingBytes)
    {
        // Empty data and ACL, a stat, the kind, the time to live, the sequence number and two flags.
        var whole = new byte[4 + 4 + Stat.Size + 4 + 8 + 4 + 1 + 1];

        await AssertOnlyWholeAnswerIsReadAsync(OpCode.GetNode, ReplyBodies.Node, whole, missingBytes);
    }

    [Theory]
    [InlineData(1)]
    [InlineData(17)]
    [InlineData(18)]
    public async Task History_without_its_last_fields_fails_with_a_remedy(int missingBytes)
    {
        // Three zxids, no changes, a flag, two zxids and a flag.
        var whole = new byte[24 + 4 + 1 + 16 + 1];

        await AssertOnlyWholeAnswerIsReadAsync(OpCode.GetHistory, Decode, whole, missingBytes);

        static HistoryPage Decode(ref JuteReader reader) => ReplyBodies.History(ref reader, new(string.Empty));
    }

    private static async Task AssertOnlyWholeAnswerIsReadAsync<T>(
        OpCode type, ReplyDecoder<T> decoder, byte[] whole, int missingBytes)
    {
        PendingRequest<T> complete = new(type, default, "/n", decoder), cut = new(type, default, "/n", decoder);

        complete.Complete(ErrorCode.Ok, default, whole);
        Assert.Throws<JuteFormatException>(() => cut.Complete(ErrorCode.Ok, default, whole.AsSpan(..^missingBytes)));

        Assert.NotNull(await complete.Result);
        var error = await Assert.ThrowsAsync<GrainKeeperException>(() => cut.Result);
        Assert.EndsWith("If a server is older than 0.10.0, upgrade it", error.Message, StringComparison.Ordinal);
    }

    /// <summary>Opens a connection to a server that only states its version.</summary>
    private static async Task<ServerInfo> OpenForCallsAsync(string version)
    {
        using var listener = new TcpListener(IPAddress.Loopback, 0);
        listener.Start();
        var servers = ConnectString.Parse(listener.LocalEndpoint.ToString()!);
        var opening = new TcpDialer(new() { Servers = servers }).OpenRpcClientAsync(servers.Servers[0], default);
        await using var stream = new NetworkStream(await listener.AcceptSocketAsync(), ownsSocket: true);
        var input = new FrameReader(stream);
        await input.ReadAsync(default);
        await SendAsync(writer => new HandshakeResponse(1, string.Empty).Write(writer));
        var xid = new JuteReader((await input.ReadAsync(default)).Span[sizeof(int)..]).ReadInt();
        var info = new CallWriter();
        info.Record(new ServerInfo(1, [], [], version), ServerCallCodec.Write);
        await SendAsync(writer =>
        {
            new ReplyHeader(xid, 0, ErrorCode.Ok).Write(writer);
            writer.WriteRaw(info.Written.Span);
        });
        await using var link = await opening;
        return link.Info;

        ValueTask SendAsync(Action<JuteWriter> write)
        {
            ArrayBufferWriter<byte> body = new(), frame = new();
            write(new JuteWriter(body));
            new JuteWriter(frame).WriteBuffer(body.WrittenSpan);
            return stream.WriteAsync(frame.WrittenMemory);
        }
    }
}
