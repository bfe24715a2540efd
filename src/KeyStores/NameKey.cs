using System.Security.Cryptography.X509Certificates;
using Org.BouncyCastle.Asn1.X509;

namespace GrainKeeper.KeyStores;

/// <summary>
/// Keys for finding the possible signers of a list without trying each authority. Equivalent names have equal keys,
/// although they may differ in their encoding, order, case and spaces.
/// </summary>
internal static class NameKey
{
    public static string Of(X509Name name) => string.Join(',', name.GetValueList()
        .Select(value => string.Concat(value.Where(char.IsLetterOrDigit)).ToLowerInvariant())
        .Order(StringComparer.Ordinal));

    /// <summary>Returns an empty key if the subject is malformed. Such an authority signs no list.</summary>
    public static string Of(X509Certificate2 authority)
    {
        try
        {
            return Of(X509Name.GetInstance(authority.SubjectName.RawData));
        }
        catch (Exception e) when (e is not OutOfMemoryException)
        {
            return string.Empty;
        }
    }
}
