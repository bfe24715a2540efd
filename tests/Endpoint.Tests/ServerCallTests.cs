using GrainKeeper.Common.Calls;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Transactions;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Contracts.Transactions;
using GrainKeeper.Core.Jute;
using GrainKeeper.Endpoint.Tests.Hosting;

namespace GrainKeeper.Endpoint.Tests;

/// <summary>Tests connections for calls to servers instead of operations on nodes.</summary>
[Trait("Tier", "Full")]
public sealed class ServerCallTests
{
    [Fact]
    public async Task Failed_server_call_returns_reason_and_connection_stays_usable()
    {
        await using var server = await EndpointServer.StartAsync();
        await using var client = await OpenAsync(server);
        (OpCode Type, WireClient.BodyWriter Body, ErrorCode Error, string Reason)[] calls =
        [
            (OpCode.GetData, w => w.WriteString("/"), ErrorCode.Unimplemented, "call 4"),
            ((OpCode)10_199, _ => { }, ErrorCode.Unimplemented, "call 10199"),
            (OpCode.GetServerStatus, w => Key(w, -1, "root"), ErrorCode.MarshallingError, "invalid server number -1"),
            (OpCode.GetServerStatus, w => Key(w, 1, "../etc"), ErrorCode.MarshallingError, "'../etc'"),
            (OpCode.AskTransaction, w => { Key(w, 1, "root"); w.WriteInt(int.MaxValue); }, ErrorCode.MarshallingError, "does not fit"),
            (OpCode.GetServerStatus, w => Key(w, 9, "root"), ErrorCode.SystemError, "server 9"),
        ];
        foreach (var (type, body, error, reason) in calls)
        {
            var (header, answer) = await client.AskAsync(type, body);
            Assert.Equal(error, header.Error);
            Assert.Contains(reason, new CallReader(answer).Text(), StringComparison.Ordinal);
        }

        var (ok, status) = await client.AskAsync(OpCode.GetServerStatus, w => Key(w, 1, "root"));
        Assert.Equal(ErrorCode.Ok, ok.Error);
        Assert.Equal(ServerRole.Leading, new CallReader(status).Record(ServerCallCodec.ReadStatus).Role);
    }

    [Fact]
    public async Task Server_calls_above_concurrency_limit_are_all_answered()
    {
        const int Many = 300;
        await using var server = await EndpointServer.StartAsync();
        await using var client = await OpenAsync(server);
        var frames = Enumerable.Range(1, Many).SelectMany(i => WireClient.RequestFrame(i, OpCode.AllotTransaction, w => Key(w, 1, "root"))).ToArray();
        await client.SendAsync(frames);
        var allotted = new HashSet<string?>();
        var answered = new HashSet<int>();
        for (var i = 0; i < Many; i++)
        {
            var frame = await client.TryReceiveAsync();
            answered.Add(WireClient.HeaderOf(frame!).Xid);
            allotted.Add(new CallReader(frame.AsSpan(ReplyHeader.Size)).Record(TransactionCallCodec.ReadAnswer).Transaction);
        }

        Assert.Equal(Enumerable.Range(1, Many), answered.Order());
        Assert.Equal(Many, allotted.Count);
    }

    [Fact]
    public async Task Only_administrator_can_resolve_transactions_manually()
    {
        await using var server = await EndpointServer.StartAsync(replica: r => r with { SuperDigest = "super:DyNYQEQvajljsxlhf5uS4PJ9R28=" });
        await using var client = await OpenAsync(server);
        Assert.Contains("only the administrator", (await ResolveAsync(client, "super:wrong")).Reason, StringComparison.Ordinal);
        Assert.DoesNotContain("only the administrator", (await ResolveAsync(client, "super:password")).Reason, StringComparison.Ordinal);
    }

    private static async Task<TransactionAnswer> ResolveAsync(WireClient client, string credentials)
    {
        var body = new CallWriter();
        body.Int(1);
        body.Text("root");
        body.Text("root:1:1");
        body.Text("tree.root");
        body.Bool(true);
        body.Records([new TransactionProof("digest", System.Text.Encoding.UTF8.GetBytes(credentials))], TransactionCallCodec.Write);
        var (header, answer) = await client.AskAsync(OpCode.ResolveTransaction, w => w.WriteRaw(body.Written.Span));
        Assert.Equal(ErrorCode.Ok, header.Error);
        return new CallReader(answer).Record(TransactionCallCodec.ReadAnswer);
    }

    private static async Task<WireClient> OpenAsync(EndpointServer server)
    {
        var client = await WireClient.DialAsync(server.GatewayPort);
        var opening = Openings.Of(0) with { IsForCalls = true };
        await client.SendAsync(WireClient.Framed(WireClient.Bytes(w => opening.Write(w))));
        var reader = new JuteReader(await client.TryReceiveAsync());
        Assert.Equal(string.Empty, HandshakeResponse.Read(ref reader).Refusal);
        return client;
    }

    private static void Key(JuteWriter writer, int server, string tree)
    {
        writer.WriteInt(server);
        writer.WriteString(tree);
    }
}
