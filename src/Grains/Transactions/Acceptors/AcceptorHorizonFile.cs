using System.Globalization;
using System.Text;
using GrainKeeper.Common.Quorum;
using GrainKeeper.Core.AtomicCommit;
using GrainKeeper.Core.AtomicCommit.Hosting;
using GrainKeeper.Storage;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Grains.Transactions.Acceptors;

/// <summary>Stores an <see cref="AcceptorHorizon"/> beside the acceptor's log.</summary>
internal static class AcceptorHorizonFile
{
    public const string Name = "horizon";

    /// <summary>
    /// Reads the horizon. A log without this file and an extent was created by 0.3.0 or earlier, and counts as
    /// complete. A lost or damaged file counts as unknown, which is always safe.
    /// </summary>
    public static AcceptorHorizon Read(IFileSystem files, string directory)
    {
        if (SmallFiles.Horizon.Read(files, directory) is not { } text)
        {
            var isLost = files.FileExists(Path.Combine(directory, FileNames.Extent));
            return isLost ? AcceptorHorizon.Unknown : AcceptorHorizon.Complete;
        }

        var horizon = AcceptorHorizon.Unknown;
        foreach (var line in $"root {text}".Split('\n'))
        {
            if (line.Split(' ') is [var key, var digits]
                && long.TryParse(digits, NumberStyles.None, CultureInfo.InvariantCulture, out var zxid))
            {
                horizon = TransactionId.TryParse(key, out var id)
                    ? horizon with { FirstIds = horizon.FirstIds.SetItem(new Zxid(zxid), id) }
                    : horizon with { Root = new Zxid(zxid) };
            }
        }

        return text == Format(horizon) ? horizon : AcceptorHorizon.Unknown;
    }

    /// <summary>Replaces the file durably.</summary>
    public static void Write(IFileSystem files, string directory, AcceptorHorizon horizon) =>
        SmallFiles.Horizon.Write(files, directory, Format(horizon));

    private static string Format(AcceptorHorizon horizon)
    {
        var text = new StringBuilder().Append(CultureInfo.InvariantCulture, $"{horizon.Root?.Value}\n");
        foreach (var (created, id) in horizon.FirstIds)
        {
            text.Append(CultureInfo.InvariantCulture, $"{id} {created.Value}\n");
        }

        return text.ToString();
    }
}
