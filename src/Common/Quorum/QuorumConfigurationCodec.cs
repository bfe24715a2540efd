using System.Buffers;
using System.Buffers.Binary;
using GrainKeeper.Core.Quorum;

namespace GrainKeeper.Common.Quorum;

/// <summary>
/// Encodes a <see cref="QuorumConfiguration"/>: a format number, the zxid of the version, the number of members, then the id, role, weight and group
/// of each, big-endian. The encoding is self-delimiting, so other data may follow. An id takes one byte in format 1 and two in format 2, which is
/// used only if an id does not fit one byte.
/// </summary>
internal static class QuorumConfigurationCodec
{
    // The formats. The value is also the number of bytes that an id takes.
    private const byte ShortIds = 1;
    private const byte LongIds = 2;
    private const int HeaderLength = 1 + 8 + 1;
    private const int RuleLength = 1 + 4 + 4;
    private const byte GroupedFlag = 0x80;

    /// <summary>Writes a configuration.</summary>
    public static void Encode(IBufferWriter<byte> output, QuorumConfiguration configuration)
    {
        var format = configuration.Members.All(m => m.Id.IsShort) ? ShortIds : LongIds;
        var length = HeaderLength + (configuration.Members.Count * (format + RuleLength));
        var span = output.GetSpan(length);
        span[0] = format;
        BinaryPrimitives.WriteInt64BigEndian(span[1..], configuration.Version.Value);
        span[9] = (byte)configuration.Members.Count;
        var rest = span[HeaderLength..];
        foreach (var member in configuration.Members)
        {
            if (format == ShortIds)
            {
                rest[0] = (byte)member.Id.Value;
            }
            else
            {
                BinaryPrimitives.WriteUInt16BigEndian(rest, (ushort)member.Id.Value);
            }

            rest = rest[format..];
            rest[0] = (byte)((byte)member.Role | (member.Group is null ? 0 : GroupedFlag));
            BinaryPrimitives.WriteInt32BigEndian(rest[1..], member.Weight);
            BinaryPrimitives.WriteInt32BigEndian(rest[5..], member.Group ?? 0);
            rest = rest[RuleLength..];
        }

        output.Advance(length);
    }

    /// <summary>Reads a configuration from the beginning of the input.</summary>
    /// <param name="input">The bytes. Other data may follow the configuration.</param>
    /// <param name="length">The number of bytes that the configuration takes.</param>
    /// <exception cref="FormatException">The bytes are truncated or contain no valid configuration.</exception>
    public static QuorumConfiguration Decode(ReadOnlySpan<byte> input, out int length)
    {
        if (input.Length < HeaderLength)
        {
            throw new FormatException($"a configuration takes at least {HeaderLength} bytes, {input.Length} are left");
        }

        var format = input[0];
        if (format is not (ShortIds or LongIds))
        {
            throw new FormatException($"configuration format {format} is unknown, this server supports {ShortIds} and {LongIds}");
        }

        var version = new Zxid(BinaryPrimitives.ReadInt64BigEndian(input[1..]));
        var members = new Member[input[9]];
        var memberLength = format + RuleLength;
        length = HeaderLength + (members.Length * memberLength);
        if (version.Value < 0 || input.Length < length)
        {
            throw new FormatException($"a configuration of version {version} with {members.Length} members takes {length} bytes, {input.Length} are left");
        }

        for (var i = 0; i < members.Length; i++)
        {
            members[i] = ReadMember(input.Slice(HeaderLength + (i * memberLength), memberLength));
        }

        try
        {
            return new QuorumConfiguration(version, members);
        }
        catch (ArgumentException e)
        {
            throw new FormatException("the configuration is not valid: " + e.Message, e);
        }
    }

    private static Member ReadMember(ReadOnlySpan<byte> input)
    {
        var id = new ServerId(input.Length == ShortIds + RuleLength ? input[0] : BinaryPrimitives.ReadUInt16BigEndian(input));
        var rule = input[^RuleLength..];
        var grouped = (rule[0] & GroupedFlag) != 0;
        var role = (MemberRole)(rule[0] & ~GroupedFlag);
        var group = BinaryPrimitives.ReadInt32BigEndian(rule[5..]);
        if (role > MemberRole.Witness || (!grouped && group != 0))
        {
            throw new FormatException($"member {id} has the unknown role {role} or a group that is not declared");
        }

        return new Member(id, role, BinaryPrimitives.ReadInt32BigEndian(rule[1..]), grouped ? group : null);
    }
}
