using System.Numerics;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using GrainKeeper.Console.Commands;
using GrainKeeper.KeyStores;
using GrainKeeper.Platform.Certificates;
using GrainKeeper.Platform.Native;

namespace GrainKeeper.Console.Certificates;

/// <summary>
/// An authority's revocation list. It is a part of <c>ca.pem</c>, so that a later copy of the trust store cannot omit
/// it, and is valid as long as the authority, because servers refuse all certificates when it expires.
/// </summary>
internal sealed class RevocationFile
{
    private readonly X509Certificate2 _authority;
    private readonly List<RevocationList> _lists = [];
    private readonly StringBuilder _otherContent = new();
    private readonly BigInteger _number;

    /// <exception cref="UsageException">A list in the file is damaged.</exception>
    internal RevocationFile(string file, X509Certificate2 authority)
    {
        _authority = authority;
        try
        {
            foreach (var part in CertificateFilePart.Split(LimitedFile.ReadBytes(file)))
            {
                var list = RevocationList.Read(part, file);
                if (list is not null && list.IsSignedBy(authority))
                {
                    _lists.Add(list);
                    _number = BigInteger.Max(_number, new BigInteger(list.Number, isBigEndian: true));
                }
                else if (part.Label is CertificateFilePart.Der)
                {
                    var label = list is not null ? RevocationList.Label
                        : part.ReadCertificate() is not null ? CertificateFilePart.Certificate
                        : throw new CryptographicException($"{file} has data that is no certificate or list");
                    _otherContent.Append('\n').Append(PemEncoding.WriteString(label, part.Content)).Append('\n');
                }
                else
                {
                    _otherContent.Append(Encoding.UTF8.GetString(part.Raw.Span));
                }
            }
        }
        catch (CryptographicException e)
        {
            throw new UsageException($"{e.Message.TrimEnd('.')}: restore the file from a server's copy");
        }
    }

    internal bool Contains(X509Certificate2 certificate) => _lists.Exists(list => list.Contains(certificate));

    /// <summary>Returns the file's text with one list of this authority, which also has these certificates.</summary>
    internal string With(IEnumerable<X509Certificate2> certificates, DateTime now)
    {
        var builder = new CertificateRevocationListBuilder();
        var entries = _lists.SelectMany(list => list.Entries)
            .Concat(certificates.Select(c => (SerialNumber: c.SerialNumberBytes.ToArray(), RevokedAt: now)));
        foreach (var (serialNumber, revokedAt) in entries.DistinctBy(e => Convert.ToHexString(e.SerialNumber)))
        {
            builder.AddEntry(serialNumber, revokedAt);
        }

        var signed = builder.Build(
            _authority, _number + 1, _authority.NotAfter, HashAlgorithmName.SHA256, thisUpdate: now);
        return $"{_otherContent.ToString().TrimEnd()}\n{PemEncoding.WriteString(RevocationList.Label, signed)}\n";
    }
}
