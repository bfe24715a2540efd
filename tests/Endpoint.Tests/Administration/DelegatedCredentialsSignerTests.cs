using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Hosting;

namespace GrainKeeper.Endpoint.Tests.Administration;

/// <summary>
/// Tests the credentials that a server passes on when it queries another server for a user. They must be signed, because any client of a
/// gateway can also send such calls.
/// </summary>
public sealed class DelegatedCredentialsSignerTests
{
    [Fact]
    public void Delegated_credentials_are_rejected_by_other_servers_and_after_tampering()
    {
        var call = Signer(1).Create(new ServerId(2), Credentials.Server);
        Assert.True(Signer(2).Verify(call)!.IsSuper);
        Assert.Null(Signer(3).Verify(call));
        Assert.Null(Signer(2, "another secret than theirs").Verify(call));
        Assert.Null(Signer(2, cluster: "other").Verify(call));
        Assert.Null(Signer(2).Verify(Signer(1).Create(new ServerId(2), Credentials.None) with { EncodedCredentials = call.EncodedCredentials }));
        Assert.Null(Signer(2).Verify(call with { Proof = [] }));
        Assert.Null(Signer(2).Verify(null));
    }

    private static DelegatedCredentialsSigner Signer(
        int server, string secret = "a secret of this test", string cluster = "admin") => new(new()
    {
        Self = new ServerId(server),
        ClusterId = cluster,
        Configuration = AdminServerHarness.Configuration.Quorum,
        DataDirectory = "/nowhere",
        Replica = new() { Secret = System.Text.Encoding.UTF8.GetBytes(secret) },
    });
}
