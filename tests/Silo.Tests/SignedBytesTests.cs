using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;
using GrainKeeper.Grains.Hosting;
using GrainKeeper.Grains.Peers;
using GrainKeeper.Grains.Transactions;
using GrainKeeper.Grains.Transactions.Participants;

namespace GrainKeeper.Silo.Tests;

/// <summary>Pins the signatures of 0.10.0. Other servers verify them, and databases and tickets keep them.</summary>
public sealed class SignedBytesTests
{
    // Its length takes two bytes, and its last character is not valid Unicode.
    private static readonly string _longName = new string('\u00fc', 100) + '\ud800';
    private static readonly byte[] _secret = "a secret of this test"u8.ToArray();

    [Fact]
    public void Proof_of_a_link_is_unchanged() => AssertBytes(
        "73caac140a0d96e610f7d9805f02b95661010e84832a9b30bf291b8dcc55daa9",
        new PeerLinkSigner(_secret, "shop", "root", "zab").Sign(new(1), new(300), -5, new Zxid(0x700000009)));

    [Fact]
    public void Proofs_and_id_of_a_participant_are_unchanged()
    {
        var signer = new ParticipantCallSigner(_secret, "shop");

        AssertBytes(
            "27137844eb5ccac54891f78c2e5d5a7f1eda79cf56094ec1b87feed448ca9631",
            signer.Call("stock", "root:7:1").Proof);
        AssertBytes(
            "8367ade1a7a8a889b121583df92e267d445c3d8f96597eefc9c7f71e19e54fe2",
            signer.Call(_longName, string.Empty).Proof);
        AssertBytes("a8b63e7c53971c15c135", Convert.FromHexString(signer.Identify("stock")));
    }

    [Fact]
    public void Seal_of_a_ticket_is_unchanged() => AssertBytes(
        "6d4cbaeea4eb29f4261914727e9db7ccfffe6abf64094f15acace9b0d169eeb8",
        new TransactionTicketSigner(_secret, "shop").Seal("root:7:1", 1_800_000_000_000));

    [Fact]
    public void Proofs_of_credentials_are_unchanged()
    {
        var signer = new DelegatedCredentialsSigner(new()
        {
            Self = new ServerId(1),
            ClusterId = "shop",
            Configuration = null!,
            DataDirectory = "/nowhere",
            Replica = new() { Secret = _secret },
        });

        AssertBytes(
            "904ee1221ff457fcef3d31ec7951ef930da224e7d0dbf8969a506aec1f9b8bb1",
            signer.Create(new ServerId(300), Credentials.Server).Proof);
        AssertBytes(
            "ab942ec57a15714f416ec8c793172861b5e71e1eec1069aa543fab2b0881162d",
            signer.Seal(Credentials.Server)[..32]);
    }

    private static void AssertBytes(string expected, byte[] actual) =>
        Assert.Equal(expected, Convert.ToHexStringLower(actual));
}
