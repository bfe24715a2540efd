using System.Net;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Clients;
using GrainKeeper.Grains.Hosting;
using Orleans.Runtime;

namespace GrainKeeper.Transactions.Tests.Connections;

public sealed class ForwardedCallerTests
{
    [Fact]
    public void Each_call_has_the_identities_of_its_own_connection_although_signatures_are_cached()
    {
        var options = new GrainKeeperServerOptions
        {
            Self = new ServerId(1),
            ClusterId = "callers",
            Configuration = new QuorumConfiguration(Zxid.Zero, [new Member(new(1), MemberRole.Participant, 1, null)]),
            DataDirectory = "/nowhere",
            Replica = new ReplicaOptions { Secret = "the secret of a test"u8.ToArray() },
        };
        var callers = new CallerAuthenticator(options);
        var nobody = callers.Connection;
        var (ann, bob) = (Credentials.OfAddress(IPAddress.Parse("10.0.0.1")), Credentials.Server);
        foreach (var caller in new[] { ann, ann, bob, bob, ann })
        {
            Assert.Equal(caller.Encoded.ToArray(), Call(caller, isForged: false));
            Assert.Equal(nobody.Encoded.ToArray(), Call(caller, isForged: true));
        }

        byte[] Call(Credentials caller, bool isForged)
        {
            callers.Connection = caller;
            callers.Forward();
            if (isForged && RequestContext.Get("gk.caller") is byte[] signed)
            {
                RequestContext.Set("gk.caller", (byte[])[(byte)~signed[0], .. signed[1..]]);
            }

            callers.Receive(isFromSilo: true);
            return callers.Connection.Encoded.ToArray();
        }
    }
}
