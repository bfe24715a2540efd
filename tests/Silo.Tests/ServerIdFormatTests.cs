using System.Net;
using GrainKeeper.Contracts;
using GrainKeeper.Contracts.Servers;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Silo.Membership;
using Orleans.Runtime;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests the encoding of server ids in messages between servers, and in the names of grains and silos.</summary>
public sealed class ServerIdFormatTests
{
    [Theory]
    [InlineData(1, 255)]
    [InlineData(0, 1)]
    [InlineData(1, 0)]
    [InlineData(256, 65535)]
    public void Hello_identity_survives_encoding_and_rejects_truncated_data(int from, int to)
    {
        var identity = Hello(from, to);
        var decoded = HelloIdentity.Decode(identity.Encode());
        Assert.Equal((identity.ClusterId, identity.From, identity.To, identity.Silo, identity.ListDigest), (decoded.ClusterId, decoded.From, decoded.To, decoded.Silo, decoded.ListDigest));
        Assert.Equal(identity.Nonce.ToArray(), decoded.Nonce.ToArray());
        for (var length = 0; length < identity.Encode().Length; length++)
        {
            Assert.Throws<HelloException>(() => HelloIdentity.Decode(identity.Encode().AsSpan(0, length)));
        }
    }

    [Fact]
    public void Hello_with_single_byte_ids_keeps_format_of_version_0_10_0()
    {
        var silo = "10.0.0.1:2888@07"u8;
        Assert.Equal([1, (byte)'c', 3, 255, (byte)silo.Length, .. silo, 0, 0, 0, 0, 0, 0, 0, 9, .. new byte[HelloProtocol.NonceBytes]], Hello(3, 255).Encode());
    }

    [Theory]
    [InlineData("root/0", 0)]
    [InlineData("root/1001", 1001)]
    [InlineData("root/65535", 65535)]
    [InlineData("root/65536", null)]
    [InlineData("root/00", null)]
    [InlineData("root/01", null)]
    [InlineData("root/", null)]
    public void Server_grain_key_accepts_only_canonical_ids(string key, int? server)
    {
        Assert.Equal(server is not null, ServerGrainKey.TryParse(key, out var parsed));
        Assert.Equal(server is { } id ? new ServerGrainKey("root", new ServerId(id)) : default, parsed);
        Assert.True(server is null || parsed.ToString() == key);
    }

    [Fact]
    public void Silo_names_encode_valid_server_ids()
    {
        Assert.All([0, 7, 256, 65535], id => Assert.True(SiloNames.TryParse(SiloNames.Of(new ServerId(id)), out var server) && server.Value == id));
        Assert.False(SiloNames.TryParse("gk-65536", out _) || SiloNames.TryParse("gk-", out _) || SiloNames.TryParse("other", out _) || SiloNames.TryParse(null, out _));
    }

    private static HelloIdentity Hello(int from, int to) => new(
        "c", new ServerId(from), new ServerId(to), SiloAddress.New(new IPEndPoint(IPAddress.Parse("10.0.0.1"), 2888), 7), 9, new byte[HelloProtocol.NonceBytes]);
}
