using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Core.Zab;

namespace GrainKeeper.Grains.Ensembles;

/// <summary>
/// The servers of the ensemble, as known to this server. The list comes from the configuration files until this server learns of a committed reconfiguration,
/// from its own replica or from a peer. The newest version is used and saved to a file, so that the server finds its peers after a restart. Thread-safe.
/// </summary>
internal sealed class EnsembleDirectory
{
    /// <summary>The name of the file of the last reconfiguration.</summary>
    public const string FileName = "ensemble.dynamic";

    private readonly Lock _gate = new();
    private readonly ServerListFile? _file;
    private volatile View _view;
    private TaskCompletionSource _changed = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>Initializes the server list. The file of the last reconfiguration, if it exists, takes precedence over the configuration files.</summary>
    /// <param name="servers">The servers in the configuration files; empty if only ids and roles are known.</param>
    /// <param name="quorum">The quorum rules in the configuration files.</param>
    /// <param name="directory">The directory of the file with the last reconfiguration; null disables the file.</param>
    /// <exception cref="FormatException">The file is invalid; the message names it and the remedy.</exception>
    /// <exception cref="IOException">The file cannot be read.</exception>
    public EnsembleDirectory(IReadOnlyList<ServerEntry> servers, QuorumConfiguration quorum, string? directory)
    {
        Loss = new RootLoss(this);
        _file = directory is null ? null : new ServerListFile(directory, servers);
        _view = new View(new MembershipList(Zxid.Zero, servers), quorum, default);
        if (_file?.Read() is { } stored)
        {
            var list = MembershipListFormat.Parse(Encoding.UTF8.GetString(stored.Text.Span));
            _view = new View(list, stored.Quorum, stored.Text);
        }
    }

    /// <summary>Another reconfiguration has become effective. Handlers must return quickly and not throw.</summary>
    public event Action? Changed;

    /// <summary>The servers. The version is <see cref="Zxid.Zero"/> while the configuration files are in force.</summary>
    public MembershipList List => _view.List;

    /// <summary>The quorum rules.</summary>
    public QuorumConfiguration Quorum => _view.Quorum;

    /// <summary>The list of the last reconfiguration in the format of <c>/zookeeper/config</c>; empty while the configuration files are in force.</summary>
    public ReadOnlyMemory<byte> Text => _view.Text;

    /// <summary>The last reconfiguration; null while the configuration files are in force.</summary>
    internal Membership? Membership => _view is { Text.IsEmpty: false } view ? new(view.Quorum, view.Text) : null;

    /// <summary>Reads the identity of the root tree's history from the disk. Lists belong to that history.</summary>
    internal Func<HistoryId> ReadOrigin { get; set; } = static () => HistoryId.None;

    /// <summary>The root tree's last loss.</summary>
    internal RootLoss Loss { get; }

    /// <summary>Completes with the next change.</summary>
    public Task NextChange
    {
        get
        {
            lock (_gate)
            {
                return _changed.Task;
            }
        }
    }

    /// <summary>Applies a committed reconfiguration unless it is older than the current one. It is on disk when this method returns.</summary>
    /// <exception cref="FormatException">The server list is invalid.</exception>
    /// <exception cref="IOException">The file cannot be written.</exception>
    public void Learn(Membership membership)
    {
        ArgumentNullException.ThrowIfNull(membership);
        TaskCompletionSource changed;
        MembershipList before;
        lock (_gate)
        {
            if (membership.Quorum.Version <= _view.Quorum.Version)
            {
                return;
            }

            var text = Encoding.UTF8.GetString(membership.Text.Span);
            var list = MembershipListFormat.Parse(text);
            _file?.Write(text);
            before = _view.List;
            _view = new View(list, membership.Quorum, membership.Text);
            changed = _changed;
            _changed = new TaskCompletionSource(TaskCreationOptions.RunContinuationsAsynchronously);
        }

        changed.SetResult();
        Changed?.Invoke();
        Loss.OnListChanged(before);
    }

    /// <summary>Applies a peer's list, unless it belongs to another history than this server's data.</summary>
    /// <param name="membership">The list.</param>
    /// <param name="origin">The identity of the peer's history; null if its version sends none.</param>
    internal void LearnFromPeer(Membership membership, HistoryId? origin)
    {
        if (origin is null || ReadOrigin() is var own && (own == HistoryId.None || own == origin))
        {
            Learn(membership);
        }
    }

    /// <summary>Writes the file again if it is damaged, and then returns its path.</summary>
    internal string? Repair()
    {
        lock (_gate)
        {
            return !Text.IsEmpty && _file?.Repair(Encoding.UTF8.GetString(Text.Span)) == true ? _file.FilePath : null;
        }
    }

    private sealed record View(MembershipList List, QuorumConfiguration Quorum, ReadOnlyMemory<byte> Text);
}
