using System.Net;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Replica.Forwarding;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Core.Tests.Replica;

public class ForwardingMessageCodecTests
{
    private static readonly Credentials Who = Credentials.OfAddress(IPAddress.Parse("10.0.0.1"));

    [Fact]
    public void Batch_of_forwarded_requests_round_trips()
    {
        var buffer = new ByteBuffer();
        var sent = new List<WriteRequest>
        {
            new(long.MinValue, int.MinValue, OpCode.CloseSession, Credentials.None, default),
            new(7, -1, OpCode.Create, Who, Frames.Create("/a")),
            new(long.MaxValue, int.MaxValue, OpCode.Multi, Who, new byte[70_000]),
            new(8, 0, OpCode.CreateSession, Who, new byte[] { 0, 0, 16, 0 }),
        };
        sent.ForEach(r => ForwardingMessageCodec.WriteRequest(buffer, r));
        var message = buffer.Written.ToArray();
        Assert.Equal((byte)ForwardingMessageKind.Requests, message[0]);
        var cache = new DecodedCredentialsCache(seed: 3);
        var position = 1;
        foreach (var request in sent)
        {
            var read = ForwardingMessageCodec.ReadRequest(message, ref position, cache);
            Assert.Equal((request.SessionId, request.Cxid, request.Type), (read.SessionId, read.Cxid, read.Type));
            Assert.Equal(request.Who.Identities.ToArray(), read.Who.Identities.ToArray());
            Assert.Equal(request.Body.ToArray(), read.Body.ToArray());
        }

        Assert.Equal(message.Length, position);
    }

    [Fact]
    public void ReadRequest_rejects_request_truncated_at_any_byte()
    {
        var buffer = new ByteBuffer();
        ForwardingMessageCodec.WriteRequest(buffer, new WriteRequest(7, 1, OpCode.Create, Who, Frames.Create("/a")));
        var message = buffer.Written.ToArray();
        for (var length = 2; length < message.Length; length++)
        {
            Assert.Throws<FormatException>(() =>
            {
                var position = 1;
                ForwardingMessageCodec.ReadRequest(message.AsMemory(0, length), ref position, new DecodedCredentialsCache(1));
            });
        }
    }

    [Fact]
    public void Request_outcomes_round_trip()
    {
        var buffer = new ByteBuffer();
        var last = new Zxid(99);
        RequestOutcome[] sent =
        [
            RequestOutcome.After(Zxid.Zero, ErrorCode.Ok),
            RequestOutcome.Of(Zxid.Of(new Epoch(7), 1)),
            RequestOutcome.Of(Zxid.Of(new Epoch(7), 2)),
            RequestOutcome.After(Zxid.Of(new Epoch(7), 2), ErrorCode.SessionMoved),
            RequestOutcome.Waiting(Zxid.Of(new Epoch(7), 2)),
            RequestOutcome.Of(Zxid.Of(new Epoch(7), 3)) with { Number = 1 },
            RequestOutcome.After(Zxid.Of(new Epoch(7), 3), ErrorCode.SessionMoved) with { Number = 300 },
            RequestOutcome.Of(Zxid.Of(new Epoch(7), 4_000_000_000)),
        ];
        foreach (var outcome in sent)
        {
            ForwardingMessageCodec.WriteOutcome(buffer, outcome, ref last);
        }

        var reader = new CompactReader(buffer.Written[1..]);
        last = Zxid.Zero;
        foreach (var outcome in sent)
        {
            Assert.Equal(outcome, ForwardingMessageCodec.ReadOutcome(ref reader, ref last));
        }

        Assert.Equal(0, reader.Remaining);
    }
}
