using System.Runtime.InteropServices;

namespace GrainKeeper.Platform.Native;

/// <summary>The function of the system's Kerberos library that selects the server's keys.</summary>
internal static partial class KerberosLibrary
{
    private const string Name = "libgssapi_krb5.so.2";

    /// <summary>Whether the library is installed.</summary>
    public static bool IsAvailable { get; } = CurrentPlatform.IsLinux && NativeLibrary.TryLoad(Name, out _);

    /// <summary>Makes all contexts of this process use the keys of a keytab file.</summary>
    /// <exception cref="InvalidOperationException">The library reports an error.</exception>
    public static void UseKeys(string keytab)
    {
        if (Register(keytab) is not 0 and var status)
        {
            throw new InvalidOperationException(
                $"the Kerberos library does not accept the keytab {keytab}: error {status}");
        }
    }

    [LibraryImport(
        Name, EntryPoint = "krb5_gss_register_acceptor_identity", StringMarshalling = StringMarshalling.Utf8)]
    [DefaultDllImportSearchPaths(DllImportSearchPath.SafeDirectories)]
    private static partial uint Register(string keytab);
}
