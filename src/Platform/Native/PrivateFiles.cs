using System.Runtime.Versioning;
using System.Security.AccessControl;
using System.Security.Principal;

namespace GrainKeeper.Platform.Native;

/// <summary>Creates files and directories that only their owner and the machine's administrators can read.</summary>
internal static class PrivateFiles
{
    private const UnixFileMode OwnerOnly = UnixFileMode.UserRead | UnixFileMode.UserWrite;

    /// <summary>Opens a file. A new one is private from the start; an existing one keeps its permissions.</summary>
    /// <param name="path">The file.</param>
    /// <param name="options">Options with a mode that can create a file. The call changes them.</param>
    public static FileStream Open(string path, FileStreamOptions options)
    {
        if (!OperatingSystem.IsWindows())
        {
            options.UnixCreateMode = OwnerOnly;
        }
        else if (options.Mode == FileMode.CreateNew || !File.Exists(path))
        {
            // The stream of this call has no name, so the file is opened again.
            var access = AccessList<FileSecurity>(inheritance: string.Empty);
            new FileInfo(path)
                .Create(FileMode.CreateNew, FileSystemRights.Write, FileShare.None, 1, FileOptions.None, access)
                .Dispose();
            options.Mode = FileMode.Open;
        }

        return new FileStream(path, options);
    }

    /// <summary>Creates a directory, and returns its full path.</summary>
    public static string CreateDirectory(string path) => OperatingSystem.IsWindows()
        ? AccessList<DirectorySecurity>(inheritance: "OICI").CreateDirectory(path).FullName
        : Directory.CreateDirectory(path, OwnerOnly | UnixFileMode.UserExecute).FullName;

    /// <summary>Full access for the user, the system and administrators. Nothing is inherited from above.</summary>
    [SupportedOSPlatform("windows")]
    private static T AccessList<T>(string inheritance)
        where T : FileSystemSecurity, new()
    {
        using var identity = WindowsIdentity.GetCurrent();
        string[] accounts = [identity.User!.Value, "SY", "BA"];
        var list = new T();
        list.SetSecurityDescriptorSddlForm(
            "D:P" + string.Concat(accounts.Select(account => $"(A;{inheritance};FA;;;{account})")),
            AccessControlSections.Access);
        return list;
    }
}
