using System.Formats.Asn1;

namespace GrainKeeper.Platform.Certificates;

/// <summary>Separates the entries of a revocation list from its other fields, without copying the entries.</summary>
/// <param name="Signed">The bytes that the authority has signed.</param>
/// <param name="Entries">The content of the field <c>revokedCertificates</c>.</param>
/// <param name="WithoutEntries">The same list without that field. Its signature does not fit.</param>
internal readonly record struct RevocationListEncoding(
    ReadOnlyMemory<byte> Signed, ReadOnlyMemory<byte> Entries, byte[] WithoutEntries)
{
    /// <summary>The label of a list in PEM format.</summary>
    public const string Label = "X509 CRL";

    private const int MaxOtherBytes = 1024 * 1024;
    private const AsnEncodingRules Rules = AsnEncodingRules.BER;

    /// <summary>The encoded name of the authority. It follows the version, if any, and the algorithm.</summary>
    /// <exception cref="AsnContentException">The bytes are not a list.</exception>
    public ReadOnlyMemory<byte> ReadIssuer()
    {
        var fields = new AsnReader(Signed, Rules).ReadSequence();
        if (fields.PeekTag() == Asn1Tag.Integer)
        {
            fields.ReadEncodedValue();
        }

        fields.ReadSequence();
        return fields.ReadEncodedValue();
    }

    /// <exception cref="AsnContentException">The bytes are not a list.</exception>
    /// <exception cref="FormatException">The other fields are too large.</exception>
    public static RevocationListEncoding Split(ReadOnlyMemory<byte> encoded)
    {
        var list = new AsnReader(encoded, Rules).ReadSequence();
        var (signed, entries) = (list.PeekEncodedValue(), ReadOnlyMemory<byte>.Empty);
        var (rest, copied) = (new AsnWriter(Rules), 0);
        using (rest.PushSequence())
        {
            using (rest.PushSequence())
            {
                // The entries are the only sequence that follows a time.
                var followsTime = false;
                for (var fields = list.ReadSequence(); fields.HasData;)
                {
                    var tag = fields.PeekTag();
                    if (followsTime && tag == Asn1Tag.Sequence)
                    {
                        entries = fields.PeekContentBytes();
                        fields.ReadEncodedValue();
                        CopyAll(fields);
                    }
                    else
                    {
                        Copy(fields);
                    }

                    followsTime = tag == Asn1Tag.UtcTime || tag == Asn1Tag.GeneralizedTime;
                }
            }

            CopyAll(list);
        }

        return new(signed, entries, rest.Encode());

        void CopyAll(AsnReader from)
        {
            while (from.HasData)
            {
                Copy(from);
            }
        }

        void Copy(AsnReader from)
        {
            var field = from.ReadEncodedValue().Span;
            copied += field.Length;
            rest.WriteEncodedValue(copied <= MaxOtherBytes
                ? field
                : throw new FormatException($"it has more than {MaxOtherBytes} bytes beside its entries"));
        }
    }

    /// <summary>Returns the first list of a download in DER, PEM or PKCS#7 format.</summary>
    /// <exception cref="AsnContentException">The content is damaged.</exception>
    /// <exception cref="FormatException">The content has no list.</exception>
    public static ReadOnlyMemory<byte> FindIn(byte[] content)
    {
        if (content is not [0x30, ..])
        {
            return CertificateFilePart.Split(content).Find(part => part.Label is Label or "CRL")?.Content
                ?? throw new FormatException("unknown format");
        }

        var outer = new AsnReader(content, Rules).ReadSequence();
        if (outer.PeekTag() != Asn1Tag.ObjectIdentifier)
        {
            return content;
        }

        // The lists are the field [1] of SignedData (RFC 5652, 5.1).
        outer.ReadObjectIdentifier();
        var lists = new Asn1Tag(TagClass.ContextSpecific, 1, isConstructed: true);
        var fields = outer.ReadSequence(new Asn1Tag(TagClass.ContextSpecific, 0)).ReadSequence();
        while (fields.PeekTag() != lists)
        {
            fields.ReadEncodedValue();
        }

        return fields.ReadSetOf(lists).ReadEncodedValue();
    }
}
