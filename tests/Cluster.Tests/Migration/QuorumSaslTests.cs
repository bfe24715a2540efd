using System.Buffers;
using System.IO.Pipelines;
using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Sasl;
using GrainKeeper.Grains.Migration;
using GrainKeeper.Silo.Transport;

namespace GrainKeeper.Cluster.Tests.Migration;

/// <summary>Tests servers that only pretend to know the password. RealClients.Tests has a real ZooKeeper.</summary>
public sealed class QuorumSaslTests
{
    [Theory]
    [InlineData(0, 1, "", "rspauth")]
    [InlineData(0, 1, "rspauth=00000000000000000000000000000000", "rspauth")]
    [InlineData(0, 0, "", "refuses")]
    [InlineData(0, -1, "", "refuses")]
    [InlineData(1, 1, "", "refuses")]
    public async Task Wrong_status_or_proof_of_the_server_fails(int first, int last, string proof, string message)
    {
        var answers = new ArrayBufferWriter<byte>();
        var writer = new JuteWriter(answers);
        foreach (var (status, token) in new[] { (first, "realm=\"r\",nonce=\"n\""), (last, proof) })
        {
            writer.WriteLong(0x5f2435013501edcc);
            writer.WriteInt(status);
            writer.WriteBuffer(Encoding.ASCII.GetBytes(token));
        }

        var input = PipeReader.Create(new ReadOnlySequence<byte>(answers.WrittenMemory));
        await using var stream = new DuplexPipeStream(new DuplexPipe(input, PipeWriter.Create(Stream.Null)));
        var error = await Assert.ThrowsAsync<IOException>(
            () => QuorumSasl.AuthenticateAsync(stream, "a", "b", default));
        Assert.Contains(message, error.Message, StringComparison.Ordinal);
    }

    [Fact]
    public void Proof_of_a_server_with_the_password_is_valid_only_for_its_exchange()
    {
        const string Service = "zookeeper/zk-sasl-md5";
        var server = new DigestMd5Exchange(new DigestMd5Users(new Dictionary<string, string> { ["a"] = "b" }), "n");
        var challenge = server.Answer([]).Token!.Value.Span;
        var proof = server.Answer(DigestMd5Response.Create(challenge, "a", "b", Service, "one")).Token!.Value.Span;
        Assert.True(DigestMd5Response.ProvesServer(proof, challenge, "a", "b", Service, "one"));
        Assert.False(DigestMd5Response.ProvesServer(proof, challenge, "a", "b", Service, "two"));
    }
}
