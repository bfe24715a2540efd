using System.Globalization;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Common.Servers;
using GrainKeeper.Core.Replica.Start;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Logging.Abstractions;

namespace GrainKeeper.Grains.Trees;

/// <summary>
/// Keeps the files of trees that the root tree no longer lists, in <see cref="TreeDirectories.Deleted"/>. It removes
/// only those whose deletion is certain. Its properties may be read on any thread.
/// </summary>
internal sealed class UnlistedTrees(string dataDirectory, bool isWitness, ILogger logger)
{
    /// <summary>Ends the name of a directory that this class may remove.</summary>
    private const string Expires = "-expires";

    private const int MaxExpiring = 3;
    private const int WarningInterval = 600_000;
    private const long ReportedBytes = 16 << 20;

    private static readonly TimeSpan Lifetime = TimeSpan.FromDays(1);
    private static readonly TimeSpan ReviewInterval = TimeSpan.FromSeconds(10);

    private readonly DirectoryInfo _parent = new(Path.Combine(dataDirectory, TreeDirectories.Deleted));
    private readonly Dictionary<ListedTree, TreeFate> _pending = [];
    private DateTimeOffset _reviewedAt;
    private long _nextWarning;

    /// <summary>The directories with an alarm.</summary>
    public string[] Lost { get; private set; } = SetAsideRecords.FindLostTrees(dataDirectory);

    /// <summary>Reports the space of the other directories, if it is considerable.</summary>
    public ServerProblem? Problem { get; private set; }

    /// <summary>Makes <see cref="Review"/> move the directory of a stopped tree here, if it has one.</summary>
    public void Add(ListedTree tree, TreeFate fate) => _pending[tree] = fate;

    /// <summary>Cancels that move, because the tree is listed again.</summary>
    public void Keep(ListedTree tree) => _pending.Remove(tree);

    /// <summary>Moves, removes and measures directories, and ends alarms. Call it every second.</summary>
    public void Review(DateTimeOffset now)
    {
        foreach (var (tree, fate) in _pending.ToList())
        {
            // A witness keeps only the end of the log, from which no tree can be restored.
            Try(() => Move(tree, isWitness ? TreeFate.Deleted : fate));
        }

        Lost = Array.FindAll(Lost, SetAsideRecords.IsLostTree);
        if ((now - _reviewedAt).Duration() >= ReviewInterval)
        {
            _reviewedAt = now;
            Try(() => Problem = Describe(Directory.Exists(_parent.FullName) ? RemoveExpired(now) : 0));
        }
    }

    private static ServerProblem? Describe(long bytes) => bytes < ReportedBytes ? null : new(
        "DeletedTrees",
        $"the files of deleted trees take {bytes >> 20} MiB",
        "To free that space now, remove the directories in trees/.deleted that have no file 'alarm'",
        HealthLevel.Well);

    private static bool HasTransactions(string directory) => Directory.Exists(directory)
        && DiskFileSystem.Instance.List(directory).Any(name => SetAsideRecords.Contains(name)
            || FileNames.TryParseLogSegment(name, out _) || FileNames.TryParseSnapshot(name, out _));

    /// <returns>The Unix time in ms of the deletion; null if the directory must stay.</returns>
    private static long? DeletedAt(DirectoryInfo tree) => tree.Name.EndsWith(Expires, StringComparison.Ordinal)
        && long.TryParse(tree.Name.Split('-')[^2], NumberStyles.None, CultureInfo.InvariantCulture, out var time)
            ? time
            : null;

    /// <summary>On Windows, a change fails while any file in the directory is open.</summary>
    private void Try(Action change)
    {
        try
        {
            change();
        }
        catch (Exception e) when (e is StorageException or IOException or UnauthorizedAccessException)
        {
            if (Environment.TickCount64 >= _nextWarning)
            {
                _nextWarning = Environment.TickCount64 + WarningInterval;
                logger.LogWarning("Files of a deleted tree cannot be moved or removed. Retrying: {Reason}", e.Message);
            }
        }
    }

    private void Move(ListedTree tree, TreeFate fate)
    {
        var directory = TreeDirectories.Of(dataDirectory, tree.Name, tree.Created);
        if (fate == TreeFate.Lost && HasTransactions(directory))
        {
            // The alarm is first, so that a crash cannot leave a lost tree without one.
            new SetAsideRecords(DiskFileSystem.Instance, directory, NullLogger.Instance)
                .RaiseAlarm(string.Empty, Zxid.Zero);
        }

        var target = TreeDirectories.SetAside(dataDirectory, directory, fate == TreeFate.Deleted ? Expires : null);
        _pending.Remove(tree);
        _reviewedAt = default;
        if (target is not null && SetAsideRecords.IsLostTree(target))
        {
            Lost = [.. Lost, target];
            logger.LogCritical(
                "The root tree does not list tree {Tree}, and may have lost its creation. Its files are set aside in "
                + "{Directory}: save its writes with 'gk log export', or bring it back (docs/use/operations.md)",
                tree.Name,
                target);
        }
        else if (target is not null && !isWitness)
        {
            logger.LogInformation("The data of a deleted tree was moved to {Directory}", target);
        }
    }

    /// <returns>The bytes that remain in directories without an alarm.</returns>
    private long RemoveExpired(DateTimeOffset now)
    {
        var trees = _parent.GetDirectories().Where(d => !SetAsideRecords.IsLostTree(d.FullName));
        long bytes = 0;
        foreach (var (newer, tree) in trees.OrderByDescending(DeletedAt).Index())
        {
            if (DeletedAt(tree) is { } time
                && (isWitness || newer >= MaxExpiring || time < (now - Lifetime).ToUnixTimeMilliseconds()))
            {
                tree.Delete(recursive: true);
                continue;
            }

            Array.ForEach(tree.GetFiles("*" + FileNames.TemporarySuffix), file => file.Delete());
            bytes += tree.GetFiles().Sum(file => file.Length);
        }

        return bytes;
    }
}
