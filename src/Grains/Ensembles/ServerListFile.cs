using System.Numerics;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Replica.State;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Grains.Ensembles;

/// <summary>
/// The file of the last reconfiguration. Operators edit its addresses, and earlier versions accept no checksum in it,
/// so it is compared with a <see cref="CheckedCopy"/> beside the trees. Not thread-safe.
/// </summary>
/// <remarks>
/// A difference of exactly one bit counts as damage, unless the configuration has the same server line. A damaged file
/// is restored from the copy, and a missing one from the log or a peer.
/// </remarks>
/// <param name="directory">The directory of the file.</param>
/// <param name="configured">The servers in the configuration files.</param>
internal sealed class ServerListFile(string directory, IReadOnlyList<ServerEntry> configured)
{
    private const string Name = EnsembleDirectory.FileName;
    private static readonly DiskFileSystem Files = DiskFileSystem.Instance;

    public string FilePath { get; } = Path.Combine(directory, Name);

    /// <summary>
    /// Returns the list, or its copy if the file is damaged. Null without the file: the log and the peers have it too.
    /// </summary>
    /// <exception cref="FormatException">The file is damaged, and has no copy.</exception>
    public Membership? Read()
    {
        try
        {
            var file = SmallFiles.ServerList with { IsEdit = IsIntended };
            return file.Read(Files, directory) is { } text ? Parse(text) : null;
        }
        catch (FormatException e)
        {
            throw new FormatException(
                $"{FilePath}, the server list of the last reconfiguration, is damaged: {e.Message}. "
                + "Copy the file of another server of the ensemble here",
                e);
        }
    }

    /// <summary>Replaces the file and its copy, durably.</summary>
    public void Write(string text) => SmallFiles.ServerList.Write(Files, directory, text);

    /// <summary>Writes the file or its copy again if necessary. Edited addresses remain for the next start.</summary>
    /// <param name="inForce">The list in memory.</param>
    /// <returns>Whether the file was damaged.</returns>
    public bool Repair(string inForce)
    {
        var text = SmallFile.Trim(CheckedCopy.ReadOriginal(Files, directory, Name));
        var copy = SmallFiles.ServerList.ReadCopy(Files, directory);
        if (text is null || Find(text)?.Version != Find(inForce)?.Version || !HasVotesOf(text, inForce)
            || (copy is not null && !IsIntended(text, copy)))
        {
            Write(inForce);
            return true;
        }

        if (copy != inForce)
        {
            SmallFiles.ServerList.WriteCopy(Files, directory, inForce);
        }

        return false;
    }

    private static Membership Parse(string text) => text.Length <= 2 * MembershipListFormat.MaxBytes
        ? Membership.Parse(text)
        : throw new FormatException("it is too long");

    private static MembershipList? Find(string text)
    {
        try
        {
            _ = Parse(text);
            return MembershipListFormat.Parse(text);
        }
        catch (Exception e) when (e is FormatException or ArgumentException)
        {
            return null;
        }
    }

    private static bool HasVotesOf(string text, string other) =>
        Parse(text).Quorum.Members.SequenceEqual(Parse(other).Quorum.Members);

    private bool IsIntended(string text, string copy)
    {
        if (Find(text) is not { } list || Find(copy) is not { } known)
        {
            return false;
        }

        if (list.Version != known.Version)
        {
            // An earlier version has stored a reconfiguration, which changes both the version and the servers.
            return !list.Servers.SequenceEqual(known.Servers);
        }

        // An edit can change a single bit too. It counts if the configuration has the same server line.
        return HasVotesOf(text, copy)
            && (text.Length != copy.Length
                || text.Zip(copy, (a, b) => BitOperations.PopCount((uint)(a ^ b))).Sum() != 1
                || list.Servers.Except(known.Servers).Any(IsConfigured))
            && !text.Contains('\uFFFD', StringComparison.Ordinal) && !text.Contains('\0', StringComparison.Ordinal);
    }

    private bool IsConfigured(ServerEntry server) => configured.Any(c =>
        (c.Id, c.Host, c.SiloPort, c.GatewayPort) == (server.Id, server.Host, server.SiloPort, server.GatewayPort)
        && (c.ClientPort ?? server.ClientPort) == server.ClientPort
        && (c.ClientAddress ?? "0.0.0.0") == (server.ClientAddress ?? "0.0.0.0"));
}
