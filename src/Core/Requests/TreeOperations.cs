using System.Buffers;
using GrainKeeper.Common.Jute;
using GrainKeeper.Common.Wire;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Core.Requests;

/// <summary>
/// The operations that a tree executes in an atomic commit, and the identities against which ACLs are checked. The operations are those of a multi:
/// create, create2, createContainer, createTTL, delete, setData and check. The encoded form is the payload that the tree receives as a participant,
/// and also its redo record. The component that encodes it must have verified the identities.
/// </summary>
internal sealed class TreeOperations
{
    private const byte Format = 1;

    private TreeOperations(Credentials caller, ReadOnlyMemory<byte> list, int count)
    {
        Who = caller;
        List = list;
        Count = count;
    }

    /// <summary>The identities that ACLs are checked against.</summary>
    public Credentials Who { get; }

    /// <summary>The operations as the body of a multi request.</summary>
    public ReadOnlyMemory<byte> List { get; }

    /// <summary>The number of operations.</summary>
    public int Count { get; }

    /// <summary>Encodes a payload.</summary>
    /// <param name="who">The verified identities.</param>
    /// <param name="list">The operations as the body of a multi request.</param>
    public static byte[] Encode(Credentials who, ReadOnlySpan<byte> list)
    {
        ArgumentNullException.ThrowIfNull(who);
        var output = new ArrayBufferWriter<byte>(list.Length + 64);
        var writer = new CompactWriter(output);
        writer.Byte(Format);
        writer.Bytes(who.Encoded);
        writer.Raw(list);
        return output.WrittenSpan.ToArray();
    }

    /// <summary>Decodes a payload. The operations are a slice of it.</summary>
    /// <exception cref="FormatException">The payload is not valid.</exception>
    public static TreeOperations Decode(ReadOnlyMemory<byte> payload)
    {
        var reader = new CompactReader(payload.Span);
        var format = reader.Byte("format");
        if (format != Format)
        {
            throw new FormatException($"operations of a tree have format {format}, this server reads {Format}: run the same version on every server");
        }

        var caller = Credentials.Decode(reader.Bytes("credentials"));
        var list = payload[reader.Position..];
        return new TreeOperations(caller, list, CountOf(list.Span));
    }

    /// <summary>Returns the operations as a request without a session.</summary>
    internal WriteRequest ToRequest() => new(0, 0, OpCode.Multi, Who, List);

    /// <summary>Encodes a payload in which each request for an inherited ACL is replaced by the next ACL.</summary>
    internal byte[] EncodeWith(Queue<AclList> inherited)
    {
        var output = new ArrayBufferWriter<byte>(List.Length);
        var writer = new JuteWriter(output);
        var reader = new JuteReader(List.Span);
        var copied = 0;
        while (MultiHeader.Read(ref reader) is { Done: false, Type: var type })
        {
            var start = reader.Position;
            if (type is not (OpCode.Create or OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl))
            {
                WriteRequestFormat.Skip(type, ref reader);
                continue;
            }

            var create = CreateRequest.Read(ref reader, type);
            if (AclResolver.IsInherited(create.Acl, out _))
            {
                var acl = AclJuteConverter.ToVector(inherited.Dequeue());
                writer.WriteRaw(List.Span[copied..start]);
                new CreateRequest(create.Path, create.Data, create.DataIsNull, acl, create.Flags, create.Ttl)
                    .Write(writer, type);
                copied = reader.Position;
            }
        }

        writer.WriteRaw(List.Span[copied..]);
        return Encode(Who, output.WrittenSpan);
    }

    private static int CountOf(ReadOnlySpan<byte> list)
    {
        try
        {
            var reader = new JuteReader(list);
            var count = 0;
            while (MultiHeader.Read(ref reader) is { Done: false, Type: var type })
            {
                if (!WriteRequestFormat.IsTransactionPart(type))
                {
                    throw new FormatException($"operation {count + 1} is of type {(int)type}, which is not allowed in a transaction");
                }

                WriteRequestFormat.Skip(type, ref reader);
                count++;
            }

            return reader.Remaining == 0 ? count : throw new FormatException($"operations of a tree: {reader.Remaining} bytes follow the last one");
        }
        catch (JuteFormatException e)
        {
            throw new FormatException($"operations of a tree: {e.Message}", e);
        }
    }
}
