using System.Net;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Silo.Tests;

/// <summary>Tests configurations that require authentication, but name no scheme that the server offers.</summary>
public sealed class RequiredAuthenticationTests
{
    [Theory]
    [InlineData("enforce.auth.enabled=true\nenforce.auth.schemes=sasl")]
    [InlineData("enforce.auth.enabled=true\nenforce.auth.schemes=world,kerberos")]
    [InlineData("sessionRequireClientSASLAuth=true")]
    public void Server_starts_and_refuses_anonymous_clients(string settings)
    {
        using var file = TemporaryConfiguration.With(settings + "\n");
        var policy = new AccessPolicy(file.Load().Replica);
        var anonymous = policy.Identify(IPAddress.Loopback, certificate: null);
        Credentials[] callers = [anonymous, policy.Authenticate(anonymous, "digest", "a:b"u8)!, Credentials.Server];
        Assert.Equal([false, false, true], callers.Select(policy.Admits));
    }
}
