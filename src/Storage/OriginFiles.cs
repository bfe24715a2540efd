using System.Globalization;
using GrainKeeper.Common.Recovery;
using GrainKeeper.Core.Quorum;
using GrainKeeper.Core.Zab;
using GrainKeeper.Storage.Files;

namespace GrainKeeper.Storage;

/// <summary>Stores the origin of a replica's data: the identity of its history, and why it may be empty.</summary>
internal static class OriginFiles
{
    private const string VoterMark = "\n";
    private const string LossMark = " lost\n";

    /// <summary>Reads the identity; <see cref="HistoryId.None"/> if the directory has none.</summary>
    /// <exception cref="StorageCorruptException">The file is damaged.</exception>
    public static HistoryId ReadId(IFileSystem files, string directory) =>
        SmallFiles.History.Read(files, directory) is not { } digits ? HistoryId.None
        : long.TryParse(digits, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var id) ? new(id)
        : throw SmallFiles.History.Corrupt(directory);

    /// <summary>Reads the identity from the disk; <see cref="HistoryId.None"/> if it is missing or damaged.</summary>
    public static HistoryId FindId(string directory) => FindId(DiskFileSystem.Instance, directory);

    /// <inheritdoc cref="FindId(string)"/>
    public static HistoryId FindId(IFileSystem files, string directory)
    {
        try
        {
            return ReadId(files, directory);
        }
        catch (Exception e) when (e is StorageException or IOException)
        {
            return HistoryId.None;
        }
    }

    /// <summary>Replaces the identity durably.</summary>
    public static void WriteId(IFileSystem files, string directory, HistoryId id) =>
        SmallFiles.History.Write(files, directory, id == HistoryId.None ? null : id.ToString());

    /// <summary>Returns why a replica that has not entered an epoch is empty.</summary>
    public static EmptyReason ReadEmptyReason(IFileSystem files, StorageOptions options)
    {
        var mark = SmallFiles.Voter.Read(files, options.Directory);
        return mark == VoterMark ? EmptyReason.NothingToRecover
            : mark == LossMark ? EmptyReason.LossAccepted
            : options.JoinedLater ? EmptyReason.JoinedLater : EmptyReason.Unknown;
    }

    /// <summary>Records durably that an empty replica votes: its tree is new, or its loss is accepted.</summary>
    public static void MarkVoter(IFileSystem files, string directory, bool hasLost = false) =>
        SmallFiles.Voter.Write(files, directory, hasLost ? LossMark : VoterMark);

    /// <summary>Removes that mark. This need not be durable: the mark is ignored once an epoch is entered.</summary>
    public static void ClearVoterMark(IFileSystem files, string directory)
    {
        var path = Path.Combine(directory, FileNames.Voter);
        if (files.FileExists(path))
        {
            files.Delete(path);
        }
    }

    /// <summary>Stores durably for which servers the replica has stopped. An empty list removes the file.</summary>
    public static void WriteRivals(IFileSystem files, string directory, IReadOnlyList<StoredRival> rivals) =>
        SmallFiles.Foreign.Write(files, directory, rivals.Count > 0 ? Format(rivals) : null);

    /// <summary>Reads those servers.</summary>
    /// <exception cref="StorageCorruptException">The file is damaged.</exception>
    public static IReadOnlyList<StoredRival> ReadRivals(IFileSystem files, string directory)
    {
        var text = SmallFiles.Foreign.Read(files, directory) ?? string.Empty;
        StoredRival[] rivals = [.. text.Split(' ').Select(ParseRival).OfType<StoredRival>()];
        return text == Format(rivals) ? rivals : throw SmallFiles.Foreign.Corrupt(directory);
    }

    /// <summary>Replaces the last loss durably. The default value removes the file.</summary>
    public static void WriteLoss(IFileSystem files, string directory, LossRecord loss)
    {
        SmallFiles.Branch.Write(files, directory, FormatTag(loss));
        SmallFiles.Loss.Write(files, directory, Format(loss));
    }

    /// <summary>The tag has its own file, because 0.6.0 refuses a longer record. The epoch relates the two.</summary>
    public static string? FormatTag(LossRecord loss) =>
        loss.Tag == default ? null : Format(new LossRecord(loss.Tag, loss.Epoch, default));

    /// <summary>Reads the last loss: the default value without a file, and null if the file is damaged.</summary>
    public static LossRecord? FindLoss(IFileSystem files, string directory)
    {
        try
        {
            var loss = SmallFiles.Loss.Read(files, directory) is { } text ? ParseLoss(text) : default(LossRecord);
            var tag = ParseLoss(SmallFiles.Branch.Read(files, directory) ?? string.Empty);
            return loss is { } known && tag?.Epoch == known.Epoch ? known with { Tag = tag.Value.History } : loss;
        }
        catch (Exception e) when (e is StorageException or IOException)
        {
            return null;
        }
    }

    /// <summary>Stores durably where the last loss was served.</summary>
    public static void WriteSite(IFileSystem files, string directory, LossSite site) =>
        SmallFiles.Site.Write(files, directory, $"{site.Loss} {Uri.EscapeDataString(site.Address)}");

    /// <summary>Reads where the last loss was served; null if the file is missing.</summary>
    public static LossSite? FindSite(IFileSystem files, string directory)
    {
        try
        {
            var text = SmallFiles.Site.Read(files, directory);
            return text?.Split(' ') is [var first, var address]
                && int.TryParse(first, NumberStyles.None, CultureInfo.InvariantCulture, out var epoch)
                    ? new(new(epoch), Uri.UnescapeDataString(address))
                    : text is null ? null : LossSite.Unreadable;
        }
        catch (Exception e) when (e is StorageException or IOException)
        {
            return LossSite.Unreadable;
        }
    }

    private static LossRecord? ParseLoss(string text) => text.Split(' ') is [var first, var second, var third]
        && long.TryParse(first, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var history)
        && int.TryParse(second, NumberStyles.None, CultureInfo.InvariantCulture, out var epoch)
        && int.TryParse(third, NumberStyles.None, CultureInfo.InvariantCulture, out var stage)
        && new LossRecord(new(history), new(epoch), (LossStage)stage) is var loss && text == Format(loss) ? loss : null;

    /// <summary>Returns the content of the file; null for the default value, which has no file.</summary>
    public static string? Format(LossRecord loss) =>
        loss == default ? null : $"{loss.History} {loss.Epoch} {loss.Stage:D}";

    private static StoredRival? ParseRival(string text) => text.Split(':') is [var first, var second, var prevails]
        && int.TryParse(first, NumberStyles.None, CultureInfo.InvariantCulture, out var server)
        && long.TryParse(second, NumberStyles.AllowHexSpecifier, CultureInfo.InvariantCulture, out var history)
            ? new StoredRival(new ServerId(server), new HistoryId(history), prevails == "1")
            : null;

    private static string Format(IReadOnlyList<StoredRival> rivals) =>
        string.Join(' ', rivals.Select(r => $"{r.Server}:{r.History}:{(r.Prevails ? 1 : 0)}"));
}
