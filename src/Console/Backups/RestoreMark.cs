using System.Diagnostics;
using System.Text;
using GrainKeeper.Client;
using GrainKeeper.Client.Errors;
using GrainKeeper.Core.Jute;
using GrainKeeper.Core.Requests;
using GrainKeeper.Core.Tree;

namespace GrainKeeper.Console.Backups;

/// <summary>
/// Names the backup with which a restore fills an empty tree, so that a repetition continues with the same file. Once a
/// run has reported its result, the next one is a new restore. An ephemeral child excludes a second run, which could
/// still write when clients are served. The mark of the root tree stands for all trees, unless <see cref="IsPart"/>.
/// </summary>
/// <param name="client">The session that writes the tree's nodes.</param>
/// <param name="backup">The backup.</param>
/// <param name="overwrites">Whether the operator has given <see cref="Option"/>.</param>
internal sealed class RestoreMark(GrainKeeperClient client, BackupHeader backup, bool overwrites)
{
    /// <summary>The option that disregards the mark, and the nodes that exist.</summary>
    internal const string Option = "--overwrite";

    /// <summary>The remedy for a run that has not written the nodes again.</summary>
    internal const string Repeated = $"this backup is restored already. To undo the writes since then, add {Option}";

    private const string Path = SystemPaths.RestoreMark;
    private const string Begun = "begun";
    private const string Finished = "finished";

    /// <summary>An ensemble that was founded for the backup has all nodes, and may have admitted clients.</summary>
    private const string Written = "written";

    /// <summary>The end of such a restore.</summary>
    private const string Founded = "founded";

    private const string Raised = "raised";

    /// <summary>A later repetition is not the answer to a broken terminal, but is meant to overwrite.</summary>
    private static readonly TimeSpan _retryTime = TimeSpan.FromHours(1);

    private static readonly TimeSpan _pause = TimeSpan.FromMilliseconds(250);

    private bool _hasSeenBegun;

    /// <summary>Whether the restore selects only the root tree of a backup that has more trees.</summary>
    internal bool IsPart { get; init; }

    /// <summary>Whether this run has the mark. If it has not, a repetition needs <see cref="Option"/>.</summary>
    internal bool IsHeld { get; private set; }

    /// <summary>Whether an earlier run has raised the fencing tokens for this backup.</summary>
    internal bool HasRaisedTokens { get; private set; }

    private string Name => IsPart ? $"{backup.Checksum}/root" : backup.Checksum;

    /// <summary>Returns whether a restore of this backup has begun, and has not written all nodes.</summary>
    internal async Task<bool> IsUnfinishedAsync(CancellationToken token) =>
        await ReadAsync(token) is ([Begun, var name, ..], _) && name == Name;

    /// <summary>Returns whether the restore that this run continues has written all nodes.</summary>
    /// <param name="continues">Whether a restore was unfinished when this run began.</param>
    /// <param name="token">Cancels the requests.</param>
    /// <exception cref="IOException">The tree has a part of another backup, or that restore was long ago.</exception>
    internal async Task<bool> IsWrittenAsync(bool continues, CancellationToken token)
    {
        if (await ReadAsync(token) is not ([var stage, var checksum, var tokens, var time], var changed))
        {
            return false;
        }

        var (isSame, isRecent) = (checksum == Name, DateTimeOffset.UtcNow - changed < _retryTime);
        _hasSeenBegun |= isSame && stage == Begun;
        continues |= _hasSeenBegun;
        HasRaisedTokens = isSame && tokens == Raised;
        if (overwrites || (stage is Begun or Finished && await IsEmptyAsync(token)))
        {
            return false;
        }

        if (!isSame && (stage == Begun || continues))
        {
            throw new IOException(
                $"nothing was restored, because the restore of another backup, from {time}, is unfinished. Repeat it "
                + "with its file and options, or begin again with empty data directories (after --only: delete that "
                + $"tree). {Option} mixes both backups");
        }

        var isWritten = isSame && (continues ? stage != Begun : stage == Written);
        return isWritten && !continues && !isRecent
            ? throw new IOException($"nothing was changed, because {Repeated}")
            : isWritten;
    }

    /// <summary>Takes the mark, if the tree is empty or its restore is unfinished.</summary>
    /// <param name="isClosed">Whether the ensemble refuses clients until the restore has ended.</param>
    /// <param name="requireEmpty">Repeats the caller's check of the trees, once no other run can write.</param>
    /// <param name="token">Cancels the requests.</param>
    /// <returns>False if the restore that this run continues has written all nodes.</returns>
    internal async Task<bool> BeginAsync(bool isClosed, Func<Task> requireEmpty, CancellationToken token)
    {
        if (await IsWrittenAsync(isClosed, token))
        {
            return false;
        }

        var isBegun = await ReadAsync(token) is ([Begun, ..], _);
        if (overwrites && !isClosed && !isBegun && !await IsEmptyAsync(token))
        {
            return true;
        }

        try
        {
            await LockAsync(token);
        }
        catch (NoAuthException) when (!isBegun || overwrites)
        {
            // Only the administrator may create the mark if the ensemble has other trees, or replace a finished one.
            await requireEmpty();
            return true;
        }
        catch (NoAuthException e)
        {
            throw new IOException("the administrator has begun this restore: give those credentials in GK_AUTH", e);
        }

        // Another run may have ended during the wait.
        if (await IsWrittenAsync(isClosed || isBegun, token))
        {
            return false;
        }

        await requireEmpty();
        await WriteAsync(Begun, token);
        IsHeld = true;
        return true;
    }

    /// <summary>Before a tree in use is overwritten: removes the mark of another backup, if permitted.</summary>
    internal async Task ForgetOtherAsync(CancellationToken token)
    {
        if (await ReadAsync(token) is ([_, var name, ..], _) && name != backup.Checksum && name != Name)
        {
            await client.TryMultiAsync([new TreeOperation.SetData(Path, default)], token);
        }
    }

    /// <summary>Records that all nodes are written.</summary>
    internal async Task FinishAsync(bool isClosed, bool hasRaisedTokens, CancellationToken token)
    {
        HasRaisedTokens |= hasRaisedTokens;
        await (IsHeld ? WriteAsync(isClosed ? Written : Finished, token) : Task.CompletedTask);
    }

    /// <summary>Records that a restore which has founded the ensemble has reported its result.</summary>
    internal async Task EndAsync(CancellationToken token)
    {
        try
        {
            if (await ReadAsync(token) is ([Written, var checksum, ..], _) && checksum == backup.Checksum)
            {
                await WriteAsync(Founded, token);
            }
        }
        catch (NoAuthException)
        {
            // Only the administrator can end the administrator's restore.
        }
    }

    /// <summary>After a refusal: withdraws the mark if nothing was written.</summary>
    internal async Task CancelAsync(CancellationToken token)
    {
        if (IsHeld && (!_hasSeenBegun || await IsEmptyAsync(token)))
        {
            await client.SetDataAsync(Path, string.Empty, cancellationToken: token);
        }
    }

    private async Task LockAsync(CancellationToken token)
    {
        // Another user than the administrator must be able to change the node until the end.
        var isAdministrator = (await client.WhoAmIAsync(token)).Any(i => i.Scheme == "super");
        if (!await TryCreateAsync(Path, CreateMode.Persistent, isAdministrator ? AclList.ReadOnly : AclList.Open, token)
            && isAdministrator)
        {
            await client.SetAclAsync(Path, AclList.ReadOnly, cancellationToken: token);
        }

        // The session of a killed run must expire first.
        var begun = Stopwatch.GetTimestamp();
        while (!await TryCreateAsync(Path + "/running", CreateMode.Ephemeral, AclList.ReadOnly, token))
        {
            if (Stopwatch.GetElapsedTime(begun) > (2 * client.SessionTimeout) + TimeSpan.FromMinutes(1))
            {
                throw new IOException($"another 'gk restore' holds {Path}/running: wait for its end, or stop it");
            }

            await Task.Delay(_pause, token);
        }
    }

    private async Task<bool> TryCreateAsync(string path, CreateMode mode, AclList acl, CancellationToken token)
    {
        try
        {
            // The servers check the permission before they look for the node.
            if (await client.ExistsAsync(path, cancellationToken: token) is not null)
            {
                return false;
            }

            await client.CreateAsync(path, mode: mode, acl: acl, cancellationToken: token);
            return true;
        }
        catch (NodeExistsException)
        {
            return false;
        }
    }

    private async Task WriteAsync(string stage, CancellationToken token)
    {
        var text = $"{stage} {Name} {(HasRaisedTokens ? Raised : "kept")} {backup.Time}";
        await client.SetDataAsync(Path, text, cancellationToken: token);
        if (stage is Finished or Founded)
        {
            await client.SetAclAsync(Path, AclList.ReadOnly, cancellationToken: token);
        }
    }

    private async Task<(string[] Fields, DateTimeOffset Written)> ReadAsync(CancellationToken token)
    {
        await client.SyncAsync(cancellationToken: token);
        return await client.ReadManyAsync([new TreeRead.Data(Path)], cancellationToken: token) is [{ Node: { } node }]
            ? (Encoding.UTF8.GetString(node.Data.Span).Split(' ', 4),
                DateTimeOffset.FromUnixTimeMilliseconds(node.Stat.Mtime))
            : ([], default);
    }

    private async Task<bool> IsEmptyAsync(CancellationToken token)
    {
        try
        {
            return await client.ExistsAsync("/", cancellationToken: token) is { NumChildren: 1 }
                && await client.ExistsAsync("/zookeeper/trees", cancellationToken: token) is not { NumChildren: > 0 };
        }
        catch (NoAuthException)
        {
            return false;
        }
    }
}
