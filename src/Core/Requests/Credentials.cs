using System.Buffers;
using System.Net;
using GrainKeeper.Common.Wire;

namespace GrainKeeper.Core.Requests;

/// <summary>
/// All identities of one connection, and their encoded form, which is sent with forwarded requests. Immutable. The leader checks ACLs
/// against them, so a learner sends only identities that it has verified itself.
/// </summary>
internal sealed class Credentials
{
    /// <summary>The maximum number of identities of one connection.</summary>
    public const int MaxIdentities = 64;

    // Marks the writes of a restore on their way to the leader. It matches no ACL, and earlier leaders ignore it.
    private const string RestoreScheme = "restore";

    private readonly Identity[] _identities;
    private readonly byte[] _encoded;

    private Credentials(Identity[] identities, byte[] encoded)
    {
        _identities = identities;
        _encoded = encoded;
        foreach (var identity in identities)
        {
            IsSuper |= identity.Scheme == AuthSchemes.Super;
            IsRestoring |= identity.Scheme == RestoreScheme;
        }
    }

    /// <summary>No identities: matches only <c>world:anyone</c>.</summary>
    public static Credentials None { get; } = From([]);

    /// <summary>The identity of the servers themselves, which bypasses all ACLs.</summary>
    public static Credentials Server { get; } = From([new Identity(AuthSchemes.Super, string.Empty)]);

    /// <summary>The identities, in the order in which they were proven.</summary>
    public ReadOnlySpan<Identity> Identities => _identities;

    /// <summary>Whether all ACLs are bypassed.</summary>
    public bool IsSuper { get; }

    /// <summary>Whether there is an identity of a scheme.</summary>
    /// <param name="scheme">The scheme.</param>
    public bool Has(string scheme) => Array.Exists(_identities, i => i.Scheme == scheme);

    /// <summary>The encoded form; see <see cref="Decode"/>.</summary>
    public ReadOnlySpan<byte> Encoded => _encoded;

    /// <summary>Whether these are the credentials of a write that restores a copy.</summary>
    internal bool IsRestoring { get; }

    /// <summary>The credentials of a new connection: only its client's address.</summary>
    /// <param name="address">The address. An IPv4 address that is mapped to IPv6 counts as IPv4.</param>
    public static Credentials OfAddress(IPAddress address) =>
        From([new Identity(AuthSchemes.Ip, (address.IsIPv4MappedToIPv6 ? address.MapToIPv4() : address).ToString())]);

    /// <summary>Decodes the encoded form.</summary>
    /// <param name="encoded">The bytes.</param>
    /// <exception cref="FormatException">The bytes are not valid credentials.</exception>
    public static Credentials Decode(ReadOnlySpan<byte> encoded)
    {
        var reader = new CompactReader(encoded);
        var identities = new Identity[reader.Count(smallest: 2, MaxIdentities, "identities")];
        for (var i = 0; i < identities.Length; i++)
        {
            identities[i] = new Identity(reader.Text("identity scheme"), reader.Text("identity"));
        }

        reader.ExpectEnd("credentials");
        return new Credentials(identities, encoded.ToArray());
    }

    /// <summary>
    /// Adds an identity. Returns the same object when it already has the identity, or has <see cref="MaxIdentities"/> identities.
    /// </summary>
    /// <param name="identity">The identity.</param>
    public Credentials With(Identity identity) =>
        _identities.Length >= MaxIdentities || Array.IndexOf(_identities, identity) >= 0 ? this : From([.. _identities, identity]);

    /// <summary>Adds the identity that an auth packet proves. Returns null when it proves none.</summary>
    /// <param name="scheme">The scheme, <c>digest</c>.</param>
    /// <param name="proof">The content of the packet: <c>user:password</c>.</param>
    /// <param name="superDigest">The super user's digest; null when none is configured.</param>
    public Credentials? Authenticate(string scheme, ReadOnlySpan<byte> proof, string? superDigest) => AuthSchemes.Authenticate(scheme, proof, this, superDigest);

    /// <summary>Returns the same credentials with <see cref="IsRestoring"/>.</summary>
    internal Credentials ForRestore() => With(new Identity(RestoreScheme, string.Empty));

    private static Credentials From(Identity[] identities)
    {
        var buffer = new ArrayBufferWriter<byte>(64);
        var writer = new CompactWriter(buffer);
        writer.Unsigned((uint)identities.Length);
        foreach (var identity in identities)
        {
            writer.Text(identity.Scheme);
            writer.Text(identity.Id);
        }

        return new Credentials(identities, buffer.WrittenSpan.ToArray());
    }
}
