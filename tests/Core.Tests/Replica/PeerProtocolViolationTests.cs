using System.Net;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Replica.Forwarding;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Core.Tests.Replica;

/// <summary>Tests replicas that receive an invalid message from a peer. The receiver closes the channel to this peer. Neither of the two servers stops, and the others continue.</summary>
public class PeerProtocolViolationTests
{
    public static TheoryData<byte[], string> InvalidMessagesToLeader => new()
    {
        { [], "an empty message" },
        { [99], "message kind 99 is not for a leader" },
        { [(byte)ForwardingMessageKind.Outcomes, 1], "is not for a leader" },
        { [(byte)ForwardingMessageKind.Touches, 1, 2], "session id" },
        { [(byte)ForwardingMessageKind.Attach, 1], "connection" },
        { [(byte)ForwardingMessageKind.Confirm, 1], "ticket" },
        { [(byte)ForwardingMessageKind.Requests, 1], "session id" },
        { Request(OpCode.CreateSession, [0, 0, 1]), "a session is created without a timeout" },
        { Request(OpCode.CreateSession, [0xff, 0xff, 0xff, 0xff]), "a session is created without a timeout" },
        { Request(OpCode.CreateSession, [0, 0, 16, 0, 0, 0, 4, 1]), "more than 1024 replies" },
        { Request(OpCode.GetData, []), "operation 4 is not for a leader" },
        { Request(OpCode.DeleteContainer, []), "operation 20 is not for a leader" },
        { Request((OpCode)77, []), "operation 77 is not for a leader" },
    };

    public static TheoryData<byte[], string> InvalidMessagesToFollower => new()
    {
        { [], "message kind" },
        { [99], "message kind 99 is not for a learner" },
        { [(byte)ForwardingMessageKind.Outcomes, 5, 1], "more outcomes than the 0 pending requests" },
        { [(byte)ForwardingMessageKind.Outcomes, 5, 7], "7 is not a kind of outcome" },
        { [(byte)ForwardingMessageKind.Outcomes, .. Enumerable.Repeat((byte)0xff, 9), 1, 1], "zxids after" },
        { [(byte)ForwardingMessageKind.Attached, 1], "connection" },
        { [(byte)ForwardingMessageKind.Confirmed, 1], "ticket" },
        { [(byte)ForwardingMessageKind.Confirmed, 1, .. new byte[15]], "but reads 1 to 0 wait" },
        { [(byte)ForwardingMessageKind.Attached, .. new byte[16], 0xff, 0xff, 0xff, 0xff, 0x0f], "exceeds 2147483647 ms" },
    };

    [Theory]
    [MemberData(nameof(InvalidMessagesToLeader))]
    public void Leader_disconnects_a_server_that_sends_an_invalid_message_and_serves_the_others(byte[] message, string problem)
    {
        var ensemble = new TestEnsemble(3);
        var client = new TestClient(ensemble[2]).Connect();
        ensemble.Forge(ensemble[1], ensemble[3], message);

        Assert.Contains(problem, Assert.Single(ensemble[3].Faults), StringComparison.Ordinal);
        Assert.Equal(ReplicaRole.Looking, ensemble[1].Core.Status.Role);
        Assert.True(ensemble[3].Core.Status.Serving);
        Assert.Equal("/a", client.Create("/a"));

        // The server may rejoin.
        ensemble[1].Step(new ReplicaInput.Zab(new ZabInput.Elected(ensemble[3].Id)));
        ensemble.Run();
        Assert.True(ensemble[1].Core.Status.Serving);
    }

    [Theory]
    [MemberData(nameof(InvalidMessagesToFollower))]
    public void Follower_abandons_a_leader_that_sends_an_invalid_message(byte[] message, string problem)
    {
        var ensemble = new TestEnsemble(3);
        ensemble.Forge(ensemble[3], ensemble[1], message);

        Assert.Contains(problem, Assert.Single(ensemble[1].Faults), StringComparison.Ordinal);
        Assert.Equal(ReplicaRole.Looking, ensemble[1].Core.Status.Role);
        Assert.True(ensemble[2].Core.Status.Serving);
    }

    [Fact]
    public void Outcome_for_an_already_applied_transaction_is_rejected()
    {
        var ensemble = new TestEnsemble(3);
        var client = new TestClient(ensemble[1]).Connect();
        client.Create("/a");
        ensemble.Hold(ensemble[1], ensemble[3]);
        client.Send(OpCode.Create, Frames.Create("/b"));
        var applied = ensemble[1].Core.Status.LastApplied;
        var buffer = new ByteBuffer();
        var last = Zxid.Zero;
        ForwardingMessageCodec.WriteOutcome(buffer, RequestOutcome.Of(applied), ref last);
        ensemble.Forge(ensemble[3], ensemble[1], buffer.Written.ToArray());

        Assert.Contains($"reported transaction {applied}", Assert.Single(ensemble[1].Faults), StringComparison.Ordinal);
        Assert.Equal("this server has lost its leader", ensemble.AwaitClose(client));
    }

    [Fact]
    public void Leader_steps_down_if_an_invalid_message_costs_it_the_quorum()
    {
        var ensemble = new TestEnsemble(3);
        ensemble.Kill(ensemble[2]);
        ensemble.Forge(ensemble[1], ensemble[3], [99]);
        Assert.Equal(ReplicaRole.Looking, ensemble[3].Core.Status.Role);
        Assert.False(ensemble[3].Core.Status.Serving);

        ensemble.Elect(3);
        Assert.Equal("/a", new TestClient(ensemble[1]).Connect().Create("/a"));
    }

    private static byte[] Request(OpCode type, byte[] body)
    {
        var buffer = new ByteBuffer();
        ForwardingMessageCodec.WriteRequest(buffer, new WriteRequest(7, 1, type, Credentials.OfAddress(IPAddress.Parse("10.0.0.1")), body));
        return buffer.Written.ToArray();
    }
}
