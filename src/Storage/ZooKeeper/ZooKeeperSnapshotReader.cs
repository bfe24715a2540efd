using System.IO.Compression;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Storage.ZooKeeper;

/// <summary>Reads a snapshot file of ZooKeeper (FileSnap, SerializeUtils, DataTree), uncompressed or gzip.</summary>
internal static class ZooKeeperSnapshotReader
{
    private const int Magic = 0x5A4B534E; // ZKSN
    private const long OpenAcl = -1;

    /// <exception cref="DamagedFileException">The file is damaged or incomplete.</exception>
    public static ImportedTree Read(string file)
    {
        using var plain = new FileStream(file, FileMode.Open, FileAccess.Read, FileShare.Read, bufferSize: 0);
        using var stream = file.EndsWith(".gz", StringComparison.Ordinal) ? new GZipStream(plain, CompressionMode.Decompress) : (Stream)plain;
        return Read(stream, file);
    }

    /// <param name="stream">The uncompressed content of the file.</param>
    /// <param name="name">The file's name, for errors.</param>
    /// <exception cref="DamagedFileException">The file is damaged or incomplete.</exception>
    public static ImportedTree Read(Stream stream, string name)
    {
        var input = new CheckedJuteStream(stream, name);
        ReadHeader(input);
        var tree = new ImportedTree();
        for (var left = input.Count("sessions"); left > 0; left--)
        {
            tree.Sessions.Add(input.Long());
            input.Int();
        }

        var acls = ReadAcls(input);
        ReadNodes(input, acls, tree);
        CheckSeal(input);
        ReadAdditions(input);
        return input.AtEnd ? tree : throw input.Damage("bytes follow the end");
    }

    private static void ReadHeader(CheckedJuteStream input)
    {
        var (magic, version, _) = (input.Int(), input.Int(), input.Long());
        if (magic != Magic || version != 2)
        {
            throw input.Damage($"it does not start with the header of a snapshot of version 2 (magic 0x{magic:x8}, version {version})");
        }
    }

    private static Dictionary<long, AclList> ReadAcls(CheckedJuteStream input)
    {
        var acls = new Dictionary<long, AclList> { [OpenAcl] = AclList.Open };
        for (var left = input.Count("ACLs"); left > 0; left--)
        {
            var number = input.Long();
            var count = input.Count("ACL entries");
            if (count > AclList.MaxEntries)
            {
                throw input.Damage($"an ACL of {count} entries exceeds the limit of {AclList.MaxEntries}");
            }

            var entries = new List<AclEntry>(count);
            while (entries.Count < count)
            {
                entries.Add(new AclEntry((Permissions)input.Int(), input.Text("an ACL's scheme"), input.Text("an ACL's id")));
            }

            acls[number] = new AclList(entries);
        }

        return acls;
    }

    private static void ReadNodes(CheckedJuteStream input, Dictionary<long, AclList> acls, ImportedTree tree)
    {
        while (input.Text("a path") is var path && path != "/")
        {
            // The root has the empty path, because a slash marks the end of the list.
            var name = path.Length == 0 ? "/" : path;
            if (name[0] != '/' || (name.Length > 1 && name[^1] == '/') || name.Contains("//", StringComparison.Ordinal))
            {
                throw input.Damage($"'{name}' is not a valid path");
            }

            var data = input.Bytes("a node's data");

            // ACLs are written first. If a node was created or changed after that, only the log contains its ACL (ZOOKEEPER-4846).
            var acl = acls.GetValueOrDefault(input.Long());

            var (czxid, mzxid, ctime, mtime) = (input.Long(), input.Long(), input.Long(), input.Long());
            var (version, cversion, aversion) = (input.Int(), input.Int(), input.Int());
            var (owner, pzxid) = (input.Long(), input.Long());
            tree.Set(name, new ImportedNode
            {
                Data = data,
                Acl = acl,
                Owner = EphemeralOwner.Of(owner),
                Stat = new PersistedStat(czxid, mzxid, pzxid, ctime, mtime, version, cversion, aversion),
            });
        }

        if (!tree.Nodes.ContainsKey("/"))
        {
            throw input.Damage("it has no root");
        }
    }

    /// <summary>
    /// Reads the optional fields after the nodes: ZooKeeper 3.6 and later add a digest of the whole tree, 3.9 the last zxid processed; both can be disabled. Only the checksum after each of them is verified.
    /// </summary>
    private static void ReadAdditions(CheckedJuteStream input)
    {
        if (input.AtEnd)
        {
            return;
        }

        // Both optional fields start with a zxid. If the next value is the checksum, this field is the last processed zxid of ZooKeeper 3.9.
        // Otherwise it is a digest, and continues with the digest's version.
        input.Long();
        var sum = input.Sum;
        var next = input.Long();
        if (next == sum)
        {
            CheckSeal(input, sum, next);
            return;
        }

        var (version, half) = ((int)(next >> 32), (int)next);
        if (version < 2)
        {
            // Before version 2 the digest is a string. Its length was read above, together with the version.
            input.Skip(half, "a digest");
        }
        else
        {
            input.Int();
        }

        CheckSeal(input);
        if (!input.AtEnd)
        {
            input.Long();
            CheckSeal(input);
        }
    }

    private static void CheckSeal(CheckedJuteStream input) => CheckSeal(input, input.Sum, input.Long());

    private static void CheckSeal(CheckedJuteStream input, long sum, long sealedSum)
    {
        if (sealedSum != sum || input.Text("the end mark") != "/")
        {
            throw input.Damage($"its checksum is 0x{sum:x8}, but 0x{sealedSum:x8} was written");
        }
    }
}
