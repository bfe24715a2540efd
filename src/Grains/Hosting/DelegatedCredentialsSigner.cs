using System.Security.Cryptography;
using GrainKeeper.Contracts.Monitoring;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Requests;

namespace GrainKeeper.Grains.Hosting;

/// <summary>Signs the user's credentials that this server passes to another one: an HMAC-SHA256 under the ensemble's secret.</summary>
internal sealed class DelegatedCredentialsSigner(GrainKeeperServerOptions options)
{
    // The prefix is unique to this use of the secret.
    private const string Purpose = "GrainKeeper monitor 1";
    private const string SealPurpose = "GrainKeeper caller 1";

    /// <summary>Creates the signed credentials for a call to a server.</summary>
    public DelegatedCredentials Create(ServerId to, Credentials who)
    {
        ArgumentNullException.ThrowIfNull(who);
        var encoded = who.Encoded.ToArray();
        return new DelegatedCredentials(encoded, Sign(to, encoded));
    }

    /// <summary>Returns the user's credentials of a call to this server; null if the signature is invalid.</summary>
    public Credentials? Verify(DelegatedCredentials? call) => call is { EncodedCredentials: not null, Proof: not null } && CryptographicOperations.FixedTimeEquals(Sign(options.Self, call.EncodedCredentials), call.Proof) ? Credentials.Decode(call.EncodedCredentials) : null;

    /// <summary>Encodes and signs the identities of a client's connection, for calls to any server.</summary>
    internal byte[] Seal(Credentials who) => [.. Sign(default, who.Encoded, SealPurpose), .. who.Encoded];

    /// <summary>Decodes the result of <see cref="Seal"/>; null if the signature is invalid.</summary>
    internal Credentials? Open(ReadOnlySpan<byte> signed)
    {
        const int Length = HMACSHA256.HashSizeInBytes;
        return signed.Length > Length
            && CryptographicOperations.FixedTimeEquals(Sign(default, signed[Length..], SealPurpose), signed[..Length])
            ? Credentials.Decode(signed[Length..])
            : null;
    }

    private byte[] Sign(ServerId to, ReadOnlySpan<byte> caller, string purpose = Purpose) => HMACSHA256.HashData(
        options.Replica.Secret.Span, Signer.Text([purpose, options.ClusterId], server: to.Value, rest: caller));
}
