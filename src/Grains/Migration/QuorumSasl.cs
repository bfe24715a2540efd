using System.Buffers.Binary;
using System.Security.Cryptography;
using GrainKeeper.Core.Sasl;

namespace GrainKeeper.Grains.Migration;

/// <summary>Authenticates to a ZooKeeper server as its peers do (<c>quorum.auth.enableSasl</c>), with DIGEST-MD5 (RFC 2831). This happens before the first packet.</summary>
internal static class QuorumSasl
{
    private const long Magic = 0x5f2435013501edcc;
    private const int InProgress = 0;
    private const int Success = 1;
    private const int MaxToken = 64 * 1024;
    private const string Service = "zookeeper-quorum/zk-quorum-sasl-md5";

    /// <exception cref="IOException">The server refuses the user, or does not know the password.</exception>
    public static async Task AuthenticateAsync(Stream stream, string user, string password, CancellationToken cancellationToken)
    {
        var challenge = await SendAsync(stream, [], InProgress, cancellationToken);
        var nonce = Convert.ToHexStringLower(RandomNumberGenerator.GetBytes(12));
        var response = DigestMd5Response.Create(challenge, user, password, Service, nonce)
            ?? throw new IOException("ZooKeeper's servers do not authenticate each other by DIGEST-MD5: Kerberos is not supported here");
        var proof = await SendAsync(stream, response, Success, cancellationToken);
        if (!DigestMd5Response.ProvesServer(proof, challenge, user, password, Service, nonce))
        {
            throw new IOException(
                "the server has not proven that it knows the password for quorum connections (rspauth): "
                + "check that the address belongs to one of ZooKeeper's servers");
        }
    }

    /// <summary>Sends a token and returns the answer. Each message is a magic number, a status, and the token with its length.</summary>
    private static async Task<byte[]> SendAsync(
        Stream stream, byte[] token, int expectedStatus, CancellationToken cancellationToken)
    {
        const int HeaderLength = sizeof(long) + (2 * sizeof(int));
        var message = new byte[HeaderLength + token.Length];
        BinaryPrimitives.WriteInt64BigEndian(message, Magic);
        BinaryPrimitives.WriteInt32BigEndian(message.AsSpan(sizeof(long) + sizeof(int)), token.Length);
        token.CopyTo(message, HeaderLength);
        await stream.WriteAsync(message, cancellationToken);

        var header = new byte[HeaderLength];
        await stream.ReadExactlyAsync(header, cancellationToken);
        var (magic, status, length) = (
            BinaryPrimitives.ReadInt64BigEndian(header), BinaryPrimitives.ReadInt32BigEndian(header.AsSpan(sizeof(long))), BinaryPrimitives.ReadInt32BigEndian(header.AsSpan(sizeof(long) + sizeof(int))));
        if (magic != Magic || status != expectedStatus || length is < -1 or > MaxToken)
        {
            throw new IOException("ZooKeeper's server refuses the user or the password for quorum connections");
        }

        var answer = new byte[Math.Max(length, 0)];
        await stream.ReadExactlyAsync(answer, cancellationToken);
        return answer;
    }
}
