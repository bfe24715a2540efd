using GrainKeeper.Grains.Standby;

namespace GrainKeeper.Cluster.Tests.Standby;

/// <summary>Tests the signatures of messages between the two ensembles of a pair.</summary>
public sealed class StandbyEnvelopeTests
{
    private static readonly byte[] Key = [.. "key of the pair"u8];
    private static readonly byte[] Request = [1, 2, 3];

    [Fact]
    public void Request_opens_only_with_its_key_and_tree()
    {
        var signed = StandbyEnvelope.Seal(Key, "root", Request);

        Assert.Equal(Request, StandbyEnvelope.Open(Key, "root", signed)?.ToArray());
        Assert.Null(StandbyEnvelope.Open("another key"u8, "root", signed));
        Assert.Null(StandbyEnvelope.Open(Key, "orders", signed));
    }

    [Fact]
    public void Secret_authorizes_only_a_claim_for_the_own_cluster()
    {
        byte[] claim = [Core.Standby.StandbyQuestion.Claim.Kind, 1];
        var signed = StandbyEnvelope.SealClaim(Key, "us", claim);

        Assert.Equal(claim, StandbyEnvelope.OpenClaim(Key, "us", signed)?.ToArray());
        Assert.Null(StandbyEnvelope.OpenClaim(Key, "eu", signed));
        Assert.Null(StandbyEnvelope.OpenClaim("another secret"u8, "us", signed));
        Assert.Null(StandbyEnvelope.OpenClaim([], "us", StandbyEnvelope.SealClaim([], "us", claim)));
        Assert.Null(StandbyEnvelope.OpenClaim(Key, "us", StandbyEnvelope.SealClaim(Key, "us", Request)));
    }

    [Fact]
    public void Changed_or_truncated_request_is_rejected()
    {
        var signed = StandbyEnvelope.Seal(Key, "root", Request);

        Assert.All(Corruptions(signed), corrupt => Assert.Null(StandbyEnvelope.Open(Key, "root", corrupt)));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(100)]
    [InlineData(100_000)]
    public void Response_opens_only_unchanged_and_with_its_key_and_request(int length)
    {
        var request = StandbyEnvelope.Seal(Key, "root", Request);
        var response = Enumerable.Range(0, length).Select(i => (byte)(i % 7)).ToArray();
        var signed = StandbyEnvelope.SealAnswer(Key, request, response);

        Assert.InRange(signed.Length, 1, 1_000);
        Assert.Equal(response, StandbyEnvelope.OpenAnswer(Key, request, signed)?.ToArray());
        Assert.Null(StandbyEnvelope.OpenAnswer("another key"u8, request, signed));
        Assert.Null(StandbyEnvelope.OpenAnswer(Key, StandbyEnvelope.Seal(Key, "root", Request), signed));
        Assert.All(Corruptions(signed), corrupt => Assert.Null(StandbyEnvelope.OpenAnswer(Key, request, corrupt)));
    }

    /// <summary>Returns every shorter prefix of a message, and for each of its bytes a copy in which that byte differs.</summary>
    private static IEnumerable<byte[]> Corruptions(byte[] message)
    {
        for (var i = 0; i < message.Length; i++)
        {
            yield return message[..i];
            yield return [.. message[..i], (byte)(message[i] ^ 1), .. message[(i + 1)..]];
        }
    }
}
