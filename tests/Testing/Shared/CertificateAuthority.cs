using System.Formats.Asn1;
using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;

namespace GrainKeeper.Testing.Shared;

/// <summary>An authority that signs certificates of servers and clients.</summary>
public sealed class CertificateAuthority : IDisposable
{
    private readonly X509Certificate2 _root;

    /// <param name="subject">Its name, such as <c>CN=authority</c>.</param>
    /// <param name="above">The authority that signs its certificate; null for a root.</param>
    public CertificateAuthority(string subject, CertificateAuthority? above = null)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = new CertificateRequest(subject, key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(true, false, 0, true));
        request.CertificateExtensions.Add(
            new X509KeyUsageExtension(X509KeyUsageFlags.KeyCertSign | X509KeyUsageFlags.CrlSign, true));
        request.CertificateExtensions.Add(new X509SubjectKeyIdentifierExtension(request.PublicKey, false));
        if (above is null)
        {
            _root = request.CreateSelfSigned(DateTimeOffset.UtcNow.AddDays(-3), DateTimeOffset.UtcNow.AddDays(3));
            return;
        }

        using var bare = request.Create(above._root, DateTimeOffset.UtcNow.AddDays(-2), DateTimeOffset.UtcNow.AddDays(2), RandomNumberGenerator.GetBytes(12));
        _root = bare.CopyWithPrivateKey(key);
        IsIntermediate = true;
    }

    private bool IsIntermediate { get; }

    /// <summary>Its certificate in PEM format, for trust stores.</summary>
    public string Pem => _root.ExportCertificatePem() + "\n";

    /// <summary>The time until the issued certificates expire. They are a day old.</summary>
    public TimeSpan Remaining { get; init; } = TimeSpan.FromDays(1);

    /// <summary>Issues a certificate with its key.</summary>
    /// <param name="subject">The subject, as a distinguished name.</param>
    /// <param name="address">An address for which the certificate is valid.</param>
    /// <param name="isExpired">Whether it is no longer valid.</param>
    /// <param name="issuerUrl">An address from which the authority's certificate can be downloaded.</param>
    /// <param name="listUrl">An address from which the authority's revocation list can be downloaded.</param>
    /// <param name="isForClients">Whether its only purpose is the authentication of a client.</param>
    public X509Certificate2 Issue(
        string subject,
        IPAddress? address = null,
        bool isExpired = false,
        string? issuerUrl = null,
        string? listUrl = null,
        bool isForClients = false)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        var request = new CertificateRequest(new X500DistinguishedName(subject, X500DistinguishedNameFlags.None), key, HashAlgorithmName.SHA256);
        if (address is not null)
        {
            var names = new SubjectAlternativeNameBuilder();
            names.AddIpAddress(address);
            request.CertificateExtensions.Add(names.Build());
        }

        if (isForClients)
        {
            request.CertificateExtensions.Add(new X509EnhancedKeyUsageExtension([new Oid("1.3.6.1.5.5.7.3.2")], false));
        }

        if (listUrl is not null)
        {
            request.CertificateExtensions.Add(
                CertificateRevocationListBuilder.BuildCrlDistributionPointExtension([listUrl]));
        }

        if (issuerUrl is not null)
        {
            request.CertificateExtensions.Add(new X509AuthorityInformationAccessExtension(null, [issuerUrl]));
        }

        var begins = DateTimeOffset.UtcNow.AddDays(isExpired ? -2 : -1);
        var ends = isExpired ? begins.AddDays(1) : DateTimeOffset.UtcNow + Remaining;
        using var bare = request.Create(_root, begins, ends, RandomNumberGenerator.GetBytes(12));
        return bare.CopyWithPrivateKey(key);
    }

    /// <summary>Issues a certificate with its key in PEM format, as a server reads them from a file. An intermediate authority adds its own certificate.</summary>
    /// <inheritdoc cref="Issue"/>
    public string IssuePem(string subject, IPAddress? address = null, bool isExpired = false)
    {
        using var certificate = Issue(subject, address, isExpired);
        using var key = certificate.GetECDsaPrivateKey()!;
        return $"{certificate.ExportCertificatePem()}\n{key.ExportPkcs8PrivateKeyPem()}\n{(IsIntermediate ? Pem : string.Empty)}";
    }

    /// <summary>Issues a revocation list in PEM format, which is valid for a day.</summary>
    public string Revoke(DateTimeOffset issuedAt, params X509Certificate2[] certificates)
    {
        var list = new CertificateRevocationListBuilder();
        foreach (var certificate in certificates)
        {
            list.AddEntry(certificate, issuedAt);
        }

        var signed = list.Build(_root, 1, issuedAt.AddDays(1), HashAlgorithmName.SHA256, thisUpdate: issuedAt);
        return PemEncoding.WriteString("X509 CRL", signed) + "\n";
    }

    /// <summary>Issues a revocation list in DER format with these serial numbers, which is valid for a day.</summary>
    /// <remarks>The builder of .NET would need minutes for a large list, because its buffer grows in steps.</remarks>
    public byte[] RevokeNumbers(IReadOnlyCollection<byte[]> serialNumbers)
    {
        var (fields, now) = (new AsnWriter(AsnEncodingRules.DER, 40 * serialNumbers.Count), DateTimeOffset.UtcNow);
        using var key = _root.GetECDsaPrivateKey()!;
        var signer = X509SignatureGenerator.CreateForECDsa(key);
        var algorithm = signer.GetSignatureAlgorithmIdentifier(HashAlgorithmName.SHA256);
        using (fields.PushSequence())
        {
            fields.WriteEncodedValue(algorithm);
            fields.WriteEncodedValue(_root.SubjectName.RawData);
            fields.WriteUtcTime(now);
            fields.WriteUtcTime(now.AddDays(1));
            using var entries = fields.PushSequence();
            foreach (var number in serialNumbers)
            {
                using var entry = fields.PushSequence();
                fields.WriteInteger(number);
                fields.WriteUtcTime(now);
            }
        }

        var list = new AsnWriter(AsnEncodingRules.DER);
        using (list.PushSequence())
        {
            fields.CopyTo(list);
            list.WriteEncodedValue(algorithm);
            list.WriteBitString(signer.SignData(fields.Encode(), HashAlgorithmName.SHA256));
        }

        return list.Encode();
    }

    /// <inheritdoc/>
    public void Dispose() => _root.Dispose();
}
