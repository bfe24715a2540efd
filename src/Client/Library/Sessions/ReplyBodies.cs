using System.Text;
using GrainKeeper.Common.Jute;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client.Sessions;

/// <summary>Decodes the bodies of answers.</summary>
internal static class ReplyBodies
{
    internal static bool Nothing(ref JuteReader reader) => true;

    internal static Stat Stat(ref JuteReader reader) => Core.Jute.Stat.Read(ref reader);

    internal static NodeStat StatIfAny(ref JuteReader reader) => new(Core.Jute.Stat.Read(ref reader));

    internal static int Int(ref JuteReader reader) => reader.ReadInt();

    internal static NodeData Data(ref JuteReader reader)
    {
        var response = GetDataResponse.Read(ref reader);
        return new NodeData(response.Data.ToArray(), response.Stat);
    }

    internal static NodeDetails Node(ref JuteReader reader)
    {
        var data = reader.ReadBuffer(out var isNull).ToArray();
        var acl = AclJuteConverter.ToList(AclVector.Read(ref reader));
        var stat = Core.Jute.Stat.Read(ref reader);
        var (kind, ttl) = ((NodeKind)reader.ReadInt(), reader.ReadLong());
        var (sequence, isAclStored) = (reader.ReadInt(), reader.ReadBool());
        return Enum.IsDefined(kind) && (kind == NodeKind.Ttl) == (ttl > 0)
            ? new NodeDetails(data, acl, kind, kind == NodeKind.Ttl ? TimeSpan.FromMilliseconds(ttl) : null, stat)
            {
                DataIsNull = isNull, Sequence = sequence, IsAclStored = isAclStored,
                IsOnlyForLocks = reader.ReadBool(),
            }
            : throw new JuteFormatException($"a node has the unknown kind {(int)kind}, with {ttl} ms to live");
    }

    internal static NodeChildren Children(ref JuteReader reader)
    {
        var response = GetChildren2Response.Read(ref reader);
        return new NodeChildren(Strings(response.Children), response.Stat);
    }

    internal static ChildNodes ChildNodes(ref JuteReader reader)
    {
        var names = Strings(StringVector.Read(ref reader));
        var stat = Core.Jute.Stat.Read(ref reader);
        var stats = new Stat[reader.ReadCount(Core.Jute.Stat.Size)];
        for (var i = 0; i < stats.Length; i++)
        {
            stats[i] = Core.Jute.Stat.Read(ref reader);
        }

        var data = new ReadOnlyMemory<byte>[reader.ReadCount(sizeof(int))];
        for (var i = 0; i < data.Length; i++)
        {
            data[i] = reader.ReadBuffer().ToArray();
        }

        return stats.Length == names.Count && (data.Length == 0 || data.Length == names.Count)
            ? new ChildNodes([.. names.Select((name, i) => new ChildNode(name, stats[i], data.Length == 0 ? default : data[i]))], stat)
            : throw new JuteFormatException($"{names.Count} children have {stats.Length} stats and {data.Length} values");
    }

    /// <summary>
    /// Decodes the answer to <see cref="RequestBodies.RemoveRecursive"/>. Reads only the first header, because the
    /// results of the individual deletes depend on the server's version.
    /// </summary>
    internal static ErrorCode Removed(ref JuteReader reader) => MultiHeader.Read(ref reader) is { Type: OpCode.Error, Done: false, Error: var error } ? error : ErrorCode.Ok;

    internal static ChildrenPage ChildrenPage(ref JuteReader reader)
    {
        var (zxid, more) = (reader.ReadLong(), reader.ReadBool());
        var names = Strings(StringVector.Read(ref reader));
        return new ChildrenPage(names, more, zxid, Core.Jute.Stat.Read(ref reader));
    }

    internal static SubtreePage SubtreePage(ref JuteReader reader, Chroot chroot)
    {
        var (zxid, more) = (reader.ReadLong(), reader.ReadBool());
        return new SubtreePage(Paths(ref reader, chroot), more, zxid);
    }

    internal static HistoryPage History(ref JuteReader reader, Chroot chroot)
    {
        var (since, position, last) = (reader.ReadLong(), reader.ReadLong(), reader.ReadLong());
        var changes = new List<NodeChange>();
        for (var left = reader.ReadInt(); left > 0; left--)
        {
            var (zxid, time, session, type) = (reader.ReadLong(), reader.ReadLong(), reader.ReadLong(), (OpCode)reader.ReadInt());
            var path = chroot.FromServer(reader.ReadBuffer());
            var data = reader.ReadBuffer().ToArray();
            var version = reader.ReadInt();
            var acl = AclJuteConverter.ToList(AclVector.Read(ref reader));
            var (kind, ttl) = ((NodeKind)reader.ReadInt(), reader.ReadLong());
            var what = type switch
            {
                OpCode.Create => NodeChangeType.Created,
                OpCode.SetData => NodeChangeType.DataChanged,
                OpCode.SetAcl => NodeChangeType.AclChanged,
                OpCode.Delete => NodeChangeType.Deleted,
                _ => throw new JuteFormatException($"a change has the unknown type {(int)type}"),
            };
            changes.Add(new NodeChange(zxid, DateTimeOffset.FromUnixTimeMilliseconds(time), session, what, path)
            {
                Data = data, Version = version, Acl = acl.Count == 0 ? null : acl, Kind = kind, TimeToLive = ttl > 0 ? TimeSpan.FromMilliseconds(ttl) : null,
            });
        }

        var isAclStored = reader.ReadBool();
        for (var i = 0; i < changes.Count; i++)
        {
            changes[i] = changes[i] with
            {
                ParentSequence = reader.ReadInt(), DataIsNull = reader.ReadBool(), IsAclStored = isAclStored,
            };
        }

        var (withheld, gap, marksGaps) = (reader.ReadLong(), reader.ReadLong(), reader.ReadBool());
        for (var i = 0; i < changes.Count; i++)
        {
            changes[i] = reader.ReadBool() && marksGaps ? changes[i] with { MayHaveGaps = true } : changes[i];
        }

        for (var i = 0; i < changes.Count; i++)
        {
            changes[i] = reader.ReadBool() ? changes[i] with { CreatesPlaceholder = true } : changes[i];
        }

        return new HistoryPage(since, position, last, changes)
        {
            LastWithheld = withheld, LastGap = gap, MarksGaps = marksGaps,
        };
    }

    internal static NodeAcl Acl(ref JuteReader reader)
    {
        var response = GetAclResponse.Read(ref reader);
        return new NodeAcl(AclJuteConverter.ToList(response.Acl), response.Stat);
    }

    internal static IReadOnlyList<ClientIdentity> Identities(ref JuteReader reader)
    {
        var identities = new List<ClientIdentity>();
        foreach (var item in WhoAmIResponse.Read(ref reader))
        {
            identities.Add(new ClientIdentity(Encoding.UTF8.GetString(item.Scheme), Encoding.UTF8.GetString(item.Id)));
        }

        return identities;
    }

    internal static CreatedNode Created(ref JuteReader reader, Chroot chroot)
    {
        var response = Create2Response.Read(ref reader);
        return new CreatedNode(chroot.FromServer(response.Path), response.Stat);
    }

    internal static IReadOnlyList<string> Paths(ref JuteReader reader, Chroot chroot)
    {
        var paths = new List<string>();
        foreach (var path in GetChildrenResponse.Read(ref reader).Children)
        {
            paths.Add(chroot.FromServer(path));
        }

        return paths;
    }

    internal static MultiResult Multi(ref JuteReader reader, Chroot chroot)
    {
        var results = new List<TreeOperationResult>();
        while (true)
        {
            var header = MultiHeader.Read(ref reader);
            if (header.Done)
            {
                return new MultiResult(results);
            }

            results.Add(header.Type switch
            {
                OpCode.Create2 or OpCode.CreateContainer or OpCode.CreateTtl => Created(Created(ref reader, chroot)),
                OpCode.Create => new TreeOperationResult(ErrorCode.Ok, chroot.FromServer(PathRecord.Read(ref reader).Path)),
                OpCode.SetData => new TreeOperationResult(ErrorCode.Ok, Stat: Core.Jute.Stat.Read(ref reader)),
                OpCode.Delete or OpCode.Check => new TreeOperationResult(ErrorCode.Ok),
                OpCode.Error => new TreeOperationResult((ErrorCode)reader.ReadInt()),
                _ => throw new JuteFormatException($"a multi's answer has a result of the unknown type {(int)header.Type}"),
            });
        }
    }

    internal static IReadOnlyList<TreeReadResult> Reads(ref JuteReader reader)
    {
        var results = new List<TreeReadResult>();
        while (true)
        {
            var header = MultiHeader.Read(ref reader);
            if (header.Done)
            {
                return results;
            }

            results.Add(header.Type switch
            {
                // ClickHouse Keeper's encoding of a failed read. The server uses it for a session that has read /keeper/feature_flags.
                not OpCode.Error when header.Error != ErrorCode.Ok => new TreeReadResult(header.Error),
                OpCode.GetData => new TreeReadResult(ErrorCode.Ok, Data(ref reader)),
                OpCode.GetChildren => new TreeReadResult(ErrorCode.Ok, Children: Strings(StringVector.Read(ref reader))),
                OpCode.Error => new TreeReadResult((ErrorCode)reader.ReadInt()),
                _ => throw new JuteFormatException($"the answer to several reads contains the unknown type {(int)header.Type}"),
            });
        }
    }

    private static TreeOperationResult Created(CreatedNode node) => new(ErrorCode.Ok, node.Path, node.Stat);

    internal static List<string> Strings(StringVector vector)
    {
        var strings = new List<string>(vector.Count);
        foreach (var text in vector)
        {
            strings.Add(Encoding.UTF8.GetString(text));
        }

        return strings;
    }
}

/// <summary>Decodes the body of an answer.</summary>
internal delegate T ReplyDecoder<out T>(ref JuteReader body);
