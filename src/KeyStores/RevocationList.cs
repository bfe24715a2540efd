using System.Collections.Concurrent;
using System.Formats.Asn1;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using GrainKeeper.Platform.Certificates;
using Org.BouncyCastle.Asn1;
using Org.BouncyCastle.Asn1.Pkcs;
using Org.BouncyCastle.Asn1.X509;
using Org.BouncyCastle.Crypto;
using Org.BouncyCastle.Crypto.Engines;
using Org.BouncyCastle.Crypto.Operators;
using Org.BouncyCastle.Crypto.Signers;
using Org.BouncyCastle.Math;
using Org.BouncyCastle.Security;
using Org.BouncyCastle.X509;

namespace GrainKeeper.KeyStores;

/// <summary>A certificate revocation list (RFC 5280, section 5). Thread-safe.</summary>
internal sealed class RevocationList
{
    /// <summary>The label of a list in PEM format.</summary>
    public const string Label = RevocationListEncoding.Label;

    /// <summary>The id of the extension of a certificate that has the addresses of its lists.</summary>
    public const string AddressExtension = "2.5.29.31";

    // It lacks the entries, so it cannot verify its own signature.
    private readonly X509Crl _list;
    private readonly ReadOnlyMemory<byte> _signed;
    private readonly RevocationEntries _revoked;
    private readonly IssuingDistributionPoint? _scope;

    // Verifying the signature would cost more than the rest of a handshake.
    private readonly ConcurrentDictionary<string, bool> _isSignedBy = [];

    private RevocationList(ReadOnlyMemory<byte> encoded)
    {
        var parts = RevocationListEncoding.Split(encoded);
        var list = new X509Crl(parts.WithoutEntries);
        (_list, _signed, _revoked) = (list, parts.Signed, new RevocationEntries(parts.Entries));
        IssuerKey = NameKey.Of(list.IssuerDN);
        _scope = list.GetExtensionValue(X509Extensions.IssuingDistributionPoint) is { } scope
            ? IssuingDistributionPoint.GetInstance(Asn1Object.FromByteArray(scope.GetOctets()))
            : null;
    }

    /// <summary>Where the authority publishes the revocations since this list.</summary>
    /// <exception cref="CryptographicException">The extension is malformed.</exception>
    public string[] DeltaAddresses => _list.GetExtensionValue(X509Extensions.FreshestCrl) is { } points
        ? Parse("the address of its delta list", () => ReadAddresses(points.GetOctets()))
        : [];

    public DateTime IssuedAt => _list.ThisUpdate;

    /// <summary>The time in UTC after which the list proves nothing; null if it has none.</summary>
    public DateTime? ExpiresAt => _list.NextUpdate;

    /// <summary>The name of its authority, for messages.</summary>
    public string Issuer => CertificateValidator.OneLine(_list.IssuerDN.ToString());

    /// <summary>The <see cref="NameKey"/> of its authority.</summary>
    public string IssuerKey { get; }

    /// <summary>
    /// Whether it can prove that a certificate is not revoked. A delta list cannot, nor can a list for only some
    /// reasons or with an unknown critical extension. The entries of such lists apply nevertheless.
    /// </summary>
    public bool IsComplete =>
        _list.GetCriticalExtensionOids()?.Any(id => id != X509Extensions.IssuingDistributionPoint.Id) != true
        && _scope is null or { OnlySomeReasons: null, OnlyContainsAttributeCerts: false };

    /// <summary>Whether it may also name certificates of other authorities.</summary>
    public bool IsIndirect => _scope is { IsIndirectCrl: true };

    /// <summary>Equal for a list and the later ones that replace it.</summary>
    public string Series => $"{_list.IssuerDN} {_scope} {IsComplete}";

    /// <summary>The position in its series, big-endian; empty if the list has none.</summary>
    public byte[] Number => _list.GetExtensionValue(X509Extensions.CrlNumber) is { } number
        ? DerInteger.GetInstance(Asn1Object.FromByteArray(number.GetOctets())).Value.ToByteArray()
        : [];

    /// <summary>A certificate in DER format for which <see cref="IsSignedBy"/> was true; otherwise null.</summary>
    public byte[]? Signer { get; private set; }

    /// <summary>The revoked certificates, with the times of their revocation in UTC.</summary>
    public IEnumerable<(byte[] SerialNumber, DateTime RevokedAt)> Entries => _revoked.All;

    /// <summary>Reads one list in DER, PEM or PKCS#7 format.</summary>
    /// <exception cref="CryptographicException">The content is not a list.</exception>
    public static RevocationList Read(byte[] content) =>
        Parse("the revocation list", () => new RevocationList(RevocationListEncoding.FindIn(content)));

    /// <summary>Returns the list that a part of a file consists of, or null.</summary>
    /// <exception cref="CryptographicException">The part is a damaged list in PEM format.</exception>
    public static RevocationList? Read(CertificateFilePart part, string file)
    {
        try
        {
            return part.Label is not (Label or CertificateFilePart.Der) ? null : Parse(
                $"a revocation list in {file}",
                () => new RevocationList(part.Content ?? throw new FormatException("it is not Base64")));
        }
        catch (CryptographicException) when (part.Label is CertificateFilePart.Der)
        {
            return null;
        }
    }

    /// <summary>Returns the addresses of the lists for a certificate (its CRL distribution points).</summary>
    /// <exception cref="CryptographicException">The certificate's extension is malformed.</exception>
    public static string[] AddressesIn(X509Certificate2 certificate) =>
        certificate.Extensions[AddressExtension] is not { RawData: var points } ? [] : Parse(
            "the address of its revocation list", () => ReadAddresses(points));

    /// <summary>Counts the certificates that some lists revoke, and hashes their serial numbers.</summary>
    public static (int Count, string Digest) DigestEntries(IEnumerable<RevocationList> lists)
    {
        using var hash = IncrementalHash.CreateHash(HashAlgorithmName.SHA256);
        var (count, writer) = (0, new AsnWriter(AsnEncodingRules.DER));
        foreach (var number in RevocationEntries.Merge(lists.Select(list => list._revoked)))
        {
            writer.Reset();
            writer.WriteInteger(number.Span);
            hash.AppendData(writer.Encode());
            count++;
        }

        return (count, Convert.ToHexString(hash.GetHashAndReset()));
    }

    /// <summary>Whether this list makes an earlier one of the same authority unnecessary.</summary>
    public bool Replaces(RevocationList earlier, DateTimeOffset now)
    {
        var byTime = IssuedAt.CompareTo(earlier.IssuedAt);
        var order = Number is [] || earlier.Number is []
            ? byTime
            : new BigInteger(Number).CompareTo(new BigInteger(earlier.Number));
        if (order < 0 || (ExpiresAt < now.UtcDateTime && !(earlier.ExpiresAt < now.UtcDateTime)))
        {
            return false;
        }

        // Only a list that is certainly the successor may omit a certificate.
        return (IsComplete || !earlier.IsComplete) && (_revoked.IsSupersetOf(earlier._revoked)
            || (order > 0 && byTime >= 0 && (Series == earlier.Series || (IsComplete && !earlier.IsComplete))));
    }

    /// <param name="authority">A trusted authority. The result is kept for each.</param>
    public bool IsSignedBy(X509Certificate2 authority) =>
        _isSignedBy.GetOrAdd(authority.GetCertHashString(HashAlgorithmName.SHA256), _ => Verify(authority));

    /// <summary>Whether the list revokes a certificate of its authority.</summary>
    public bool Contains(X509Certificate2 certificate) => RevokedAt(certificate) is not null;

    /// <summary>
    /// Whether the list revokes a certificate that another key of its authority has signed. An entry from before the
    /// certificate's start belongs to an authority that only has the same name.
    /// </summary>
    public bool ContainsOfOtherKey(X509Certificate2 certificate) =>
        RevokedAt(certificate) >= certificate.NotBefore.ToUniversalTime();

    /// <summary>
    /// Whether a certificate's absence from the list proves that it is not revoked. An expired list proves nothing,
    /// nor does a delta list or a list for another part of the authority's certificates.
    /// </summary>
    public bool Covers(X509Certificate2 certificate, DateTimeOffset now)
    {
        if (_list.NextUpdate < now.UtcDateTime || !IsComplete)
        {
            return false;
        }

        var isAuthority = certificate.Extensions.OfType<X509BasicConstraintsExtension>()
            .Any(constraints => constraints.CertificateAuthority);
        return _scope is null || (!(isAuthority ? _scope.OnlyContainsUserCerts : _scope.OnlyContainsCACerts)
            && (_scope.DistributionPoint is not { } point || NamesOf(point).Intersect(AddressesIn(certificate)).Any()));
    }

    private DateTime? RevokedAt(X509Certificate2 certificate) =>
        _revoked.Find(new BigInteger(certificate.SerialNumberBytes.ToArray()).ToByteArray());

    private bool Verify(X509Certificate2 authority)
    {
        try
        {
            var signer = new X509CertificateParser().ReadCertificate(authority.RawData);
            var isValid = _list.IssuerDN.Equivalent(signer.SubjectDN) && IsSignatureValid(signer.GetPublicKey());
            if (isValid)
            {
                Signer = authority.RawData;
            }

            return isValid;
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            // An authority of the same name may have a key of another algorithm.
            return false;
        }
    }

    private bool IsSignatureValid(AsymmetricKeyParameter key)
    {
        var algorithm = _list.CertificateList.SignatureAlgorithm;
        if (!algorithm.Algorithm.Equals(PkcsObjectIdentifiers.IdRsassaPss))
        {
            var calculator = new Asn1VerifierFactory(algorithm, key).CreateCalculator();
            using (var stream = calculator.Stream)
            {
                stream.Write(_signed.Span);
            }

            return IsNamedInSignedPart(algorithm) && calculator.GetResult().IsVerified(_list.GetSignature());
        }

        // The library assumes a salt as long as the hash, but openssl uses the longest that fits.
        var pss = RsassaPssParameters.GetInstance(algorithm.Parameters);
        var verifier = new PssSigner(
            new RsaEngine(),
            DigestUtilities.GetDigest(pss.HashAlgorithm.Algorithm),
            DigestUtilities.GetDigest(AlgorithmIdentifier.GetInstance(pss.MaskGenAlgorithm.Parameters).Algorithm),
            pss.SaltLength.IntValueExact);
        verifier.Init(forSigning: false, key);
        verifier.BlockUpdate(_signed.Span);
        return verifier.VerifySignature(_list.GetSignature());
    }

    /// <summary>RFC 5280, 5.1.1.2. Absent parameters are equivalent to NULL.</summary>
    private bool IsNamedInSignedPart(AlgorithmIdentifier algorithm) =>
        _list.CertificateList.TbsCertList.Signature is var signed && signed.Algorithm.Equals(algorithm.Algorithm)
        && (signed.Parameters ?? DerNull.Instance).Equals(algorithm.Parameters ?? DerNull.Instance);

    private static string[] ReadAddresses(byte[] points) =>
    [
        .. CrlDistPoint.GetInstance(Asn1Object.FromByteArray(points)).GetDistributionPoints()
            .SelectMany(point => NamesOf(point.DistributionPointName)),
    ];

    private static IEnumerable<string> NamesOf(DistributionPointName? point) =>
        point?.Name is GeneralNames names ? names.GetNames().Select(name => name.Name.ToString()!) : [];

    // The library reports malformed input by exceptions of many types.
    private static T Parse<T>(string what, Func<T> parse)
    {
        try
        {
            return parse();
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            throw new CryptographicException($"{what} cannot be read: {e.Message}", e);
        }
    }
}
