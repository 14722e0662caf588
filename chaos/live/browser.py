"""Starts Chromium for the tests, the benchmark and the screenshots of the page."""

import shutil
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from playwright.async_api import Browser, Playwright

CHROMIUM = shutil.which("chromium") or shutil.which("chromium-browser") or shutil.which("google-chrome")
HEADLESS_SHELL = shutil.which("chromium-headless-shell")
"""This is the same engine without the browser's interface. It takes less CPU time, but cannot show notifications."""
_UNUSED_FEATURES = (
    # Each new window would load the address bar's own pages, which takes as long as loading ours.
    *("WebUIOmniboxPopup", "WebUIOmniboxAimPopup", "PreloadTopChromeWebUI", "InitialWebUI"),
    "SpareRendererForSitePerProcess",
    # Playwright turns these off too, but only the last --disable-features counts.
    *("AvoidUnnecessaryBeforeUnloadCheckSync", "DestroyProfileOnBrowserClose", "PaintHolding", "HttpsUpgrades"),
    *("MediaRouter", "OptimizationHints", "NetworkTimeServiceQuerying", "PreconnectToSearch", "AimEnabled"),
)
_OPTIONS = (
    *("--disable-background-networking", "--disable-component-update", "--no-proxy-server"),
    "--host-resolver-rules=MAP * ~NOTFOUND , EXCLUDE 127.0.0.1",
    "--disable-gpu",  # without a graphics card, it would emulate one
    f"--disable-features={','.join(_UNUSED_FEATURES)}",
)


async def launch(playwright: Playwright, program: str | None = CHROMIUM) -> Browser:
    """Start a browser without a window, which can reach only this machine."""
    return await playwright.chromium.launch(executable_path=program, args=_OPTIONS)
