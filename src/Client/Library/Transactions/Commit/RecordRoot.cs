using System.Globalization;
using System.Text;
using GrainKeeper.Client.Errors;
using GrainKeeper.Client.Scheduling;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Client.Transactions;

/// <summary>The parent of the records in a <see cref="RecordStore"/>.</summary>
/// <param name="Ids">The ids of its records.</param>
/// <param name="Acl">The ACL of new records.</param>
/// <param name="Stat">Its stat.</param>
internal sealed record RecordRoot(EnlistedTransactionIds Ids, AclList Acl, Stat Stat)
{
    private const string Root = RecordStore.Root;
    private const int Digits = 16;
    private const int MaxAttempts = 10;

    /// <summary>Reads the node, and creates it if it is missing.</summary>
    /// <param name="client">The session.</param>
    /// <param name="nextRandom">Returns the bits of a new prefix.</param>
    public static async Task<RecordRoot> ReadAsync(IGrainKeeperClient client, Func<ulong> nextRandom)
    {
        for (var attempt = 0; attempt < MaxAttempts; attempt++)
        {
            try
            {
                var node = await client.GetNodeAsync(Root, ReadConsistency.Linearizable).OnPool();
                if (!node.Data.IsEmpty)
                {
                    var ids = await IdsOfAsync(client, node.Data, CancellationToken.None).OnPool();
                    return new RecordRoot(ids, ChosenAclOf(client) ?? AclBelow(node.Acl, Root), node.Stat);
                }

                // An administrator has created the node in advance to choose its ACL. Assign the prefix of the ids now.
                await client.SetDataAsync(Root, NewData(nextRandom()), node.Stat.Version).OnPool();
            }
            catch (NoNodeException)
            {
                await CreateAsync(client, Root, NewData(nextRandom())).OnPool();
            }
            catch (BadVersionException)
            {
                continue;
            }
        }

        throw new GrainKeeperException(
            ErrorCode.NoNode,
            $"{Root} could not be created in {MaxAttempts} attempts: another program deletes it or its parent "
                + "repeatedly",
            Root);
    }

    /// <summary>Returns the ids that follow from the node's data. A detached standby needs another prefix.</summary>
    /// <exception cref="FormatException">The node has other data.</exception>
    public static async Task<EnlistedTransactionIds> IdsOfAsync(
        IGrainKeeperClient client, ReadOnlyMemory<byte> data, CancellationToken token)
    {
        var lineage = await new RecordStore(client).ReadLineageAsync(token).OnPool();
        return data.Length == Digits
            && ulong.TryParse(data.Span, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var stored)
            ? new EnlistedTransactionIds(stored ^ unchecked((ulong)lineage.Copy))
            : throw new FormatException(
                $"node {Root} was not written by this library: its data has to be {Digits} hexadecimal digits, or "
                + "empty");
    }

    public bool IsOf(Stat? stat) =>
        stat is { } now && now.Czxid == Stat.Czxid && now.AVersion == Stat.AVersion && now.Version == Stat.Version;

    /// <summary>The client's default ACL. Without one, the ACL of a new node follows from its parent.</summary>
    private static AclList? ChosenAclOf(IGrainKeeperClient client) => (client as GrainKeeperClient)?.ProtectingAcl;

    /// <summary>Returns 64 random bits in hexadecimal digits.</summary>
    private static byte[] NewData(ulong random) =>
        Encoding.ASCII.GetBytes(random.ToString("x16", CultureInfo.InvariantCulture));

    /// <summary>
    /// Creates a node with the ACL of its nearest existing ancestor, so that every identity that may write to the
    /// ancestor may also write transaction records.
    /// </summary>
    private static async Task CreateAsync(IGrainKeeperClient client, string path, ReadOnlyMemory<byte> data)
    {
        var parent = path.LastIndexOf('/') is > 0 and var slash ? path[..slash] : "/";
        try
        {
            var acl = ChosenAclOf(client)
                ?? AclBelow((await client.GetNodeAsync(parent, ReadConsistency.Linearizable).OnPool()).Acl, parent);
            await client.CreateAsync(path, data, CreateMode.Persistent, acl).OnPool();
        }
        catch (NodeExistsException)
        {
            return;
        }
        catch (NoNodeException) when (parent != "/")
        {
            await CreateAsync(client, parent, default).OnPool();
        }
    }

    /// <summary>
    /// Returns the ACL of a new child. It follows the client's default rule, but copies an ACL that lets every client
    /// create children, because records must not be more open than their parent.
    /// </summary>
    private static AclList AclBelow(AclList parent, string path)
    {
        // Without the admin permission, digest entries lack their hashes. No client could access a copy of these.
        var isWhole = !parent.Any(e => e.Scheme == "digest" && e.Id.EndsWith(":x", StringComparison.Ordinal));
        if (!parent.AllowsAnyone(Permissions.Create))
        {
            return isWhole ? parent.OfChildren : AclList.Derived;
        }

        return isWhole
            ? parent
            : throw new NoAuthException(
                $"the records of transactions get the ACL of {path}, which this session's identities may not read "
                    + $"completely: let an administrator create {Root}, with all permissions (cdrwa) for each identity "
                    + "of the application",
                path);
    }
}
